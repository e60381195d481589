package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

func connectEtcd(address string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{
		Logger:      zap.NewNop(), // It warns of every request that the end cuts off.
		Endpoints:   []string{address},
		DialTimeout: 5 * time.Second,
	})
}

func etcd(address string) (client, error) {
	connection, err := connectEtcd(address)
	if err != nil {
		return nil, err
	}
	get := func(options ...clientv3.OpOption) client {
		return func(ctx context.Context, key, _ string) error {
			_, err := connection.Get(ctx, key, options...)
			return err
		}
	}
	switch *load {
	case "put":
		return func(ctx context.Context, key, value string) error {
			_, err := connection.Put(ctx, key, value)
			return err
		}, nil
	case "incr":
		// The version of a key counts its puts, so it equals the value.
		return incrementBy(func(ctx context.Context, key string, expected int64) (bool, int64, error) {
			reply, err := connection.Txn(ctx).If(clientv3.Compare(clientv3.Version(key), "=", expected)).
				Then(clientv3.OpPut(key, strconv.FormatInt(expected+1, 10))).Else(clientv3.OpGet(key)).Commit()
			if err != nil || reply.Succeeded {
				return err == nil, 0, err
			}
			return false, reply.Responses[0].GetResponseRange().Kvs[0].Version, nil
		}), nil
	case "transfer":
		return etcdTransfer(connection), nil
	case "get":
		return get(), nil
	case "get-serializable":
		return get(clientv3.WithSerializable()), nil
	}
	return nil, fmt.Errorf("-load is put, incr, transfer, get or get-serializable for etcd, not %q", *load)
}
