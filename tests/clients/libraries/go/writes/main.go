// Writes with go-redis through sentinels, for benches/cluster/applications.py, which describes the input and the output.
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"net"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func connect() *redis.Client {
	url, err := redis.ParseURL(os.Getenv("URL"))
	check(err)
	name, _, err := net.SplitHostPort(url.Addr)
	check(err)
	dialer := &net.Dialer{Timeout: time.Second}
	options := redis.FailoverOptions{
		MasterName:       name,
		SentinelAddrs:    strings.Split(os.Getenv("SENTINELS"), ","),
		DB:               url.DB,
		Username:         url.Username,
		Password:         url.Password,
		SentinelUsername: url.Username,
		SentinelPassword: url.Password,
		// If all tries at a frozen sentinel take longer than the 5 s of DialTimeout, go-redis never asks another.
		Dialer:        dialer.DialContext,
		DialerRetries: 1,
		ReadTimeout:   500 * time.Millisecond,
	}
	if file := os.Getenv("CA"); file != "" {
		authority, err := os.ReadFile(file)
		check(err)
		config := &tls.Config{RootCAs: x509.NewCertPool()}
		config.RootCAs.AppendCertsFromPEM(authority)
		options.Dialer = (&tls.Dialer{NetDialer: dialer, Config: config}).DialContext
	}
	// This timeout replaces ReadTimeout for data.
	return redis.NewFailoverClient(&options).WithTimeout(3 * time.Second)
}

func main() {
	client := connect()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if err := client.SAdd(context.Background(), os.Args[1], lines.Text()).Err(); err != nil {
			log.Print(err)
			fmt.Println("failed")
		} else {
			fmt.Println("ok")
		}
	}
}
