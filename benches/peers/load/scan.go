package main

import (
	"context"
	"fmt"

	goredis "github.com/go-redis/redis/v9"
	"github.com/pingcap/go-ycsb/pkg/ycsb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// Reads up to count keys with their values from start on, and returns the keys.
type rangeReader func(ctx context.Context, start string, count int) ([]string, error)

// A driver with another Scan. That of go-ycsb 1.0.3 for Redis has none, and that for etcd fails unless the range ends at its limit.
type scanning struct {
	ycsb.DB
	separator string // The driver puts it between the table and the key.
	read      rangeReader
}

// Each scan begins at a key that exists. It does not decode the values.
func (driver scanning) Scan(ctx context.Context, table, key string, count int, _ []string) ([]map[string][]byte, error) {
	start := table + driver.separator + key
	keys, err := driver.read(ctx, start, count)
	if err == nil && (len(keys) == 0 || len(keys) > count || keys[0] != start) {
		err = fmt.Errorf("a scan of %d keys from %s has returned %q", count, start, keys)
	}
	return nil, err
}

func withScans(driver ycsb.DB, address string) (ycsb.DB, error) {
	switch *store {
	case "etcd":
		connection, err := connectEtcd(address)
		return scanning{driver, ":", etcdRanges(connection)}, err
	case "redis":
		connection := goredis.NewClient(&goredis.Options{Addr: address, PoolSize: *clients, MaxRetries: -1})
		return scanning{driver, "/", quorateRanges(connection)}, nil
	}
	return nil, fmt.Errorf("-ycsb E needs -store etcd or redis, not %q", *store)
}

func etcdRanges(connection *clientv3.Client) rangeReader {
	return func(ctx context.Context, start string, count int) (keys []string, err error) {
		reply, err := connection.Get(ctx, start, clientv3.WithFromKey(), clientv3.WithLimit(int64(count)))
		if err != nil {
			return nil, err
		}
		for _, record := range reply.Kvs {
			keys = append(keys, string(record.Key))
		}
		return keys, nil
	}
}

func quorateRanges(connection *goredis.Client) rangeReader {
	return func(ctx context.Context, start string, count int) (keys []string, err error) {
		reply, err := connection.Do(ctx, "KV.SCAN", "", "FROM", start, "LIMIT", count, "WITHVALUES").Slice()
		if err != nil {
			return nil, err
		}
		cursor, pairs := reply[0], reply[1].([]any)
		for at := 0; at < len(pairs); at += 2 {
			keys = append(keys, pairs[at].(string))
		}
		if len(keys) < count && cursor != nil {
			return nil, fmt.Errorf("a scan has stopped after %d of %d keys", len(keys), count)
		}
		return keys, nil
	}
}
