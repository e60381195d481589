scrape_configs:
  - job_name: quorate
    scrape_interval: 15s
    scheme: https
    tls_config:
      ca_file: /etc/prometheus/quorate/ca.crt
    basic_auth:
      username: monitor
      password_file: /etc/prometheus/quorate/monitor.secret
    file_sd_configs:
      - files: [/etc/prometheus/quorate/targets.json]
