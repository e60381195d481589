package main

import (
	"context"
	"log"
	"sync"
)

// Writes expected + 1 if the counter is expected (0: absent); else returns its value.
type compareAndSet func(ctx context.Context, key string, expected int64) (applied bool, found int64, err error)

// Increments without a separate read: one transaction for a new key, or if this client wrote the key last.
func incrementBy(attempt compareAndSet) client {
	lastKey, expected := "", int64(0)
	return func(ctx context.Context, key, _ string) error {
		if key != lastKey {
			lastKey, expected = key, 0
		}
		for {
			applied, found, err := attempt(ctx, "counter:"+key, expected)
			if err != nil {
				return err
			}
			if applied {
				expected++
				checkUnique(expected)
				return nil
			}
			expected = found
		}
	}
}

var sums sync.Map

// With one counter, no two increments may return the same sum.
func checkUnique(sum int64) {
	if *keys > 1 {
		return
	}
	if _, twice := sums.LoadOrStore(sum, true); twice {
		log.Fatalf("two increments returned %d", sum)
	}
}
