package main

import (
	"context"
	"flag"
	"fmt"
	"strconv"
	"time"

	"github.com/magiconair/properties"
	_ "github.com/pingcap/go-ycsb/db/cassandra"
	_ "github.com/pingcap/go-ycsb/db/etcd"
	_ "github.com/pingcap/go-ycsb/db/redis"
	_ "github.com/pingcap/go-ycsb/pkg/workload"
	"github.com/pingcap/go-ycsb/pkg/ycsb"
)

var workloadName = flag.String("ycsb", "", "a workload of YCSB in place of -load: A, C, E, or insert, which writes each of -keys once")

var (
	workload ycsb.Workload
	drivers  = map[string]ycsb.DB{} // The clients of one address share a driver.
)

// A node of Cassandra that has just started can exceed its timeout. The retry limit of go-ycsb 1.0.3 is no help,
// because it repeats the inserts that succeed.
type retrying struct{ ycsb.DB }

func (driver retrying) Insert(ctx context.Context, table, key string, values map[string][]byte) (err error) {
	for range 5 {
		if err = driver.DB.Insert(ctx, table, key, values); err == nil {
			break
		}
	}
	return err
}

// A record has one field, because an update through the driver for etcd drops the other fields.
func ycsbProperties(address string) (*properties.Properties, error) {
	shares, known := map[string][4]string{
		"A":      {"0.5", "0.5", "0", "0"},
		"C":      {"1", "0", "0", "0"},
		"E":      {"0", "0", "0.95", "0.05"},
		"insert": {"0", "0", "0", "0"},
	}[*workloadName]
	if !known {
		return nil, fmt.Errorf("-ycsb is A, C, E or insert, not %q", *workloadName)
	}
	// The inserts of E are numbered from here on. They must be new keys, also after an earlier run.
	firstNew := *keys
	if *workloadName == "E" {
		firstNew = int(time.Now().UnixMicro())
	}
	return properties.LoadMap(map[string]string{
		"readproportion":      shares[0],
		"updateproportion":    shares[1],
		"scanproportion":      shares[2],
		"insertproportion":    shares[3],
		"maxscanlength":       "100",
		"requestdistribution": "zipfian",
		"recordcount":         strconv.Itoa(firstNew),
		"insertcount":         strconv.Itoa(*keys - 1), // Its zipfian distribution also draws the number after the last.
		"fieldcount":          "1",
		"fieldlength":         strconv.Itoa(*size),
		"threadcount":         strconv.Itoa(*clients),
		"redis.addr":          address,
		"redis.datatype":      "string",
		"redis.max_retries":   "-1",
		"redis.pool_size":     strconv.Itoa(*clients),
		"etcd.endpoints":      address,
		"cassandra.cluster":   address,
		"cassandra.keyspace":  "bench",
	}), nil
}

// One operation of go-ycsb's core workload, through its driver for the store. The workload chooses the key and the value.
func ycsbClient(address string) (client, error) {
	settings, err := ycsbProperties(address)
	if err != nil {
		return nil, err
	}
	if workload == nil {
		if workload, err = ycsb.GetWorkloadCreator("core").Create(settings); err != nil {
			return nil, err
		}
		if *store == "cassandra" && *workloadName == "insert" {
			// This creates the keyspace.
			if _, err = cassandra(address); err != nil {
				return nil, err
			}
		}
	}
	if drivers[address] == nil {
		if drivers[address], err = ycsb.GetDBCreator(*store).Create(settings); err != nil {
			return nil, err
		}
		if *workloadName == "E" {
			if drivers[address], err = withScans(drivers[address], address); err != nil {
				return nil, err
			}
		}
	}
	driver, state := drivers[address], workload.InitThread(context.Background(), 0, *clients)
	if *workloadName == "insert" {
		return func(context.Context, string, string) error { return workload.DoInsert(state, retrying{driver}) }, nil
	}
	return func(context.Context, string, string) error { return workload.DoTransaction(state, driver) }, nil
}
