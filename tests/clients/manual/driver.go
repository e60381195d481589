// Writes and reads a key for each line of input, with the client of docs/application.md. See ../manual.rs.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strings"
)

func main() {
	ctx := context.Background()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		name := strings.Fields(lines.Text())[1]
		if err := kv.Set(ctx, name, name, 0).Err(); err != nil {
			log.Fatal(err)
		}
		value, err := kv.Get(ctx, name).Result()
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(value)
	}
}
