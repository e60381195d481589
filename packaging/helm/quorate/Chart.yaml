apiVersion: v2
name: quorate
description: A replicated, always-writable key-value store of the Dynamo and Cassandra family
type: application
version: 0.9.0
appVersion: 0.9.0
# The hook has a podFailurePolicy.
kubeVersion: ">=1.26.0-0"
