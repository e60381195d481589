package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// Moves 1 from the account `key` to a random other one, and repeats `attempt` until that has committed.
func transferBy(attempt func(ctx context.Context, from, to string) (committed bool, err error)) client {
	return func(ctx context.Context, from, _ string) error {
		to := from
		for to == from {
			to = keyName(rand.IntN(max(*keys, 2)))
		}
		for ctx.Err() == nil {
			if committed, err := attempt(ctx, from, to); committed || err != nil {
				return err
			}
		}
		return ctx.Err()
	}
}

func plus(balance string, amount int) string {
	number, _ := strconv.Atoi(balance)
	return strconv.Itoa(number + amount)
}

// Reads both accounts in one request, and writes both if neither has changed. A failed Txn returns their new state.
func etcdTransfer(connection *clientv3.Client) client {
	return transferBy(func(ctx context.Context, from, to string) (bool, error) {
		reads := []clientv3.Op{clientv3.OpGet(from), clientv3.OpGet(to)}
		reply, err := connection.Txn(ctx).Then(reads...).Commit()
		for err == nil {
			var unchanged []clientv3.Cmp
			var writes []clientv3.Op
			for i, amount := range []int{-1, 1} {
				account := reply.Responses[i].GetResponseRange().Kvs[0]
				key := string(account.Key)
				unchanged = append(unchanged, clientv3.Compare(clientv3.ModRevision(key), "=", account.ModRevision))
				writes = append(writes, clientv3.OpPut(key, plus(string(account.Value), amount)))
			}
			reply, err = connection.Txn(ctx).If(unchanged...).Then(writes...).Else(reads...).Commit()
			if err == nil && reply.Succeeded {
				return true, nil
			}
		}
		return false, err
	})
}

// With WATCH in two round trips, as on etcd, or with increments in one.
func redisTransfer(connection net.Conn, replies *bufio.Reader) client {
	// Sends the commands together, and returns the elements of the last reply.
	pipeline := func(commands ...string) (last []string, failure error) {
		_ = connection.SetDeadline(time.Now().Add(10 * time.Second))
		if _, err := connection.Write([]byte(strings.Join(commands, "\r\n") + "\r\n")); err != nil {
			return nil, err
		}
		for range commands {
			var err error
			last, err = readReply(replies)
			failure = errors.Join(failure, err)
		}
		return last, failure
	}
	return transferBy(func(_ context.Context, from, to string) (bool, error) {
		take, give := "DECR "+from, "INCR "+to
		if *load == "transfer" {
			both := from + " " + to
			balances, err := pipeline("WATCH "+both, "MGET "+both)
			if err != nil || len(balances) != 2 {
				_, _ = pipeline("UNWATCH")
				return false, fmt.Errorf("MGET has returned %q: %w", balances, err)
			}
			take, give = "SET "+from+" "+plus(balances[0], -1), "SET "+to+" "+plus(balances[1], 1)
		}
		results, err := pipeline("MULTI", take, give, "EXEC")
		return len(results) == 2, err
	})
}

// The strings and numbers in one reply, whose strings have no line ends. Null has none.
func readReply(replies *bufio.Reader) (elements []string, failure error) {
	line, err := replies.ReadString('\n')
	if err != nil {
		return nil, err
	}
	text := strings.TrimSpace(line[1:])
	switch {
	case line[0] == '-':
		return nil, errors.New(text)
	case line[0] == '*':
		count, _ := strconv.Atoi(text)
		for range count {
			inner, err := readReply(replies)
			elements, failure = append(elements, inner...), errors.Join(failure, err)
		}
		return elements, failure
	case line[0] == '$' && text == "-1":
		return nil, nil
	case line[0] == '$':
		line, err = replies.ReadString('\n')
		return []string{strings.TrimSpace(line)}, err
	}
	return []string{text}, nil
}
