// A producer and a worker of Asynq, for benches/cluster/queues.py, which describes the arguments and the output.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/hibiken/asynq"
)

func produce(client *asynq.Client) {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if _, err := client.Enqueue(asynq.NewTask("job", lines.Bytes())); err != nil {
			log.Print(err)
			time.Sleep(200 * time.Millisecond)
			fmt.Println("failed")
		} else {
			fmt.Println("ok")
		}
	}
}

func run(_ context.Context, task *asynq.Task) error {
	_, err := fmt.Printf("%s\n", task.Payload())
	return err
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	server, err := asynq.ParseRedisURI(os.Getenv("URL"))
	check(err)
	concurrency, err := strconv.Atoi(os.Getenv("CONCURRENCY"))
	check(err)
	if os.Args[2] == "produce" {
		produce(asynq.NewClient(server))
		return
	}
	atOnce := func(int, error, *asynq.Task) time.Duration { return 0 }
	check(asynq.NewServer(server, asynq.Config{Concurrency: concurrency, RetryDelayFunc: atOnce}).Run(asynq.HandlerFunc(run)))
}
