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

// SET, SET followed by GET, or INCR over the Redis protocol.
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
	switch *load {
	case "put":
		return func(_ context.Context, key, value string) error {
			_, err := call("SET " + key + " " + value)
			return err
		}, nil
	case "put-get":
		return func(_ context.Context, key, value string) error {
			if _, err := call("SET " + key + " " + value); err != nil {
				return err
			}
			if _, err := call("GET " + key); err != nil {
				return err
			}
			_, err := replies.ReadString('\n')
			return err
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
	return nil, fmt.Errorf("-load is put, put-get or incr for redis, not %q", *load)
}
