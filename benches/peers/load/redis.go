package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"
)

// SET, GET, both in a row, INCR or transfers over the Redis protocol.
func redis(address string) (client, error) {
	connection, err := net.Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	replies := bufio.NewReader(connection)
	call := func(command string) (string, error) {
		_ = connection.SetDeadline(time.Now().Add(10 * time.Second))
		if _, err := connection.Write([]byte(command + "\r\n")); err != nil {
			return "", err
		}
		line, err := replies.ReadString('\n')
		if err != nil {
			return "", err
		}
		if line[0] == '-' {
			return "", errors.New(line)
		}
		return strings.TrimSpace(line[1:]), nil
	}
	get := func(_ context.Context, key, _ string) error {
		length, err := call("GET " + key)
		if err == nil && length != "-1" {
			_, err = replies.ReadString('\n')
		}
		return err
	}
	switch *load {
	case "get":
		return get, nil
	case "put":
		return func(_ context.Context, key, value string) error {
			_, err := call("SET " + key + " " + value)
			return err
		}, nil
	case "transfer", "transfer-incr":
		return redisTransfer(connection, replies), nil
	case "put-get":
		return func(ctx context.Context, key, value string) error {
			if _, err := call("SET " + key + " " + value); err != nil {
				return err
			}
			return get(ctx, key, value)
		}, nil
	case "incr":
		return func(_ context.Context, key, _ string) error {
			reply, err := call("INCR counter:" + key)
			if err != nil {
				return err
			}
			sum, err := strconv.ParseInt(reply, 10, 64)
			checkUnique(sum)
			return err
		}, nil
	}
	return nil, fmt.Errorf("-load is put, get, put-get, incr, transfer or transfer-incr for redis, not %q", *load)
}
