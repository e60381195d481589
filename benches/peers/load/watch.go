package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	eventTimeout = 20 * time.Second
	startingMax  = 50 // Watchers that connect at the same time.
)

// Follows a key on a connection of its own until it fails. Calls ready once the watch is established, and put for each new value.
type watcher func(address, key string, ready func(), put func(value string)) error

// A value, and when it arrived at a watcher.
type arrival struct {
	value string
	at    time.Time
}

// Measures the time from the start of a write to its event at each watcher of its key.
// The writers take turns, and a write begins when all watchers have seen the one before it.
func timeEvents(writers []client) {
	arrivals := startWatchers()
	var all seen
	begin := time.Now()
	for time.Since(begin) < *duration {
		for _, write := range writers {
			key, value := keyName(rand.IntN(*keys)), fmt.Sprintf("%0*d", *size, rand.Uint64())
			written := time.Now()
			if err := write(context.Background(), key, value); err != nil {
				log.Fatalf("cannot write: %v", err)
			}
			timeout := time.After(eventTimeout)
			for missing := *watchers; missing > 0; {
				select {
				case event := <-arrivals:
					if event.value == value {
						all.took = append(all.took, event.at.Sub(written))
						missing--
					}
				case <-timeout:
					log.Fatalf("%d watchers of %s got no event within %v", missing, key, eventTimeout)
				}
			}
		}
	}
	report([]seen{all}, time.Since(begin))
}

// Returns when all watches are established. A value that a watcher gets twice arrives only once.
func startWatchers() <-chan arrival {
	watch := map[string]watcher{"etcd": watchEtcd, "redis": watchQuorate}[*store]
	if watch == nil || *load != "put" {
		log.Fatal("-watchers needs -load put, and -store etcd or redis")
	}
	addresses := strings.Split(*watchEndpoints, ",")
	total := *watchers * *keys
	arrivals := make(chan arrival, 2*total)
	var starting sync.WaitGroup
	for i := range total {
		starting.Add(1)
		go func() {
			last := ""
			ready := sync.OnceFunc(starting.Done)
			err := watch(addresses[i%len(addresses)], keyName(i%*keys), ready, func(value string) {
				if value != last {
					last = value
					arrivals <- arrival{value, time.Now()}
				}
			})
			log.Fatalf("a watch has ended: %v", err)
		}()
		if i%startingMax == 0 {
			starting.Wait()
		}
	}
	starting.Wait()
	return arrivals
}

// Uses gRPC, with etcd's own client.
func watchEtcd(address, key string, ready func(), put func(string)) error {
	connection, err := connectEtcd(address)
	if err != nil {
		return err
	}
	for response := range connection.Watch(context.Background(), key, clientv3.WithCreatedNotify()) {
		err = response.Err()
		ready()
		for _, event := range response.Events {
			put(string(event.Kv.Value))
		}
	}
	return err
}

// Uses server-sent events.
func watchQuorate(address, key string, ready func(), put func(string)) error {
	response, err := http.Get("http://" + address + "/api/v1/watch?from=now&key=" + key)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("status %s", response.Status)
	}
	lines := bufio.NewScanner(response.Body)
	for lines.Scan() {
		data, isData := strings.CutPrefix(lines.Text(), "data:")
		if !isData {
			continue
		}
		var event struct{ Event, Value string }
		if err := json.Unmarshal([]byte(data), &event); err != nil {
			return err
		}
		switch event.Event {
		case "synced":
			ready()
		case "put":
			put(event.Value)
		}
	}
	return lines.Err()
}
