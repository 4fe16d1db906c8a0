// What clients.rs says, with go-redis 5, which Debian has. It subscribes again by itself. Its
// cluster client does not subscribe: in a cluster a client of one node does.
package main

import (
	"fmt"
	"os"
	"strconv"
	"time"

	"gopkg.in/redis.v5"
)

var role, mode, key, ports = os.Args[1], os.Args[2], os.Args[3], os.Args[4:]

type publisher interface {
	redis.Cmdable
	Publish(channel, message string) *redis.IntCmd
}

func main() {
	var places []string
	for _, port := range ports {
		places = append(places, "127.0.0.1:"+port)
	}
	var client publisher
	listener := redis.NewClient(&redis.Options{Addr: places[0]})
	if mode == "sentinel" {
		options := redis.FailoverOptions{MasterName: "mymaster", SentinelAddrs: places}
		listener = redis.NewFailoverClient(&options)
		client = listener
	} else {
		client = redis.NewClusterClient(&redis.ClusterOptions{Addrs: places})
	}
	switch role {
	case "push":
		push(client)
	case "pop":
		pop(client)
	case "hear":
		hear(listener)
	}
}

func untilDone(ask func() error) {
	for {
		err := ask()
		if err == nil || err == redis.Nil {
			return
		}
		fmt.Printf("error %v\n", err)
		time.Sleep(50 * time.Millisecond)
	}
}

func push(client publisher) {
	untilDone(func() error { return client.Set(key+"session", "who", 600*time.Second).Err() })
	for number := 1; ; number++ {
		untilDone(func() error { return client.LPush(key+"jobs", number).Err() })
		fmt.Println("pushed", number)
		untilDone(func() error { return client.Publish(key+"news", strconv.Itoa(number)).Err() })
		untilDone(func() error {
			left, err := client.PTTL(key + "session").Result()
			if err == nil {
				fmt.Println("ends", time.Now().Add(left).UnixMilli())
			}
			return err
		})
		time.Sleep(20 * time.Millisecond)
	}
}

func pop(client redis.Cmdable) {
	for {
		untilDone(func() error {
			job, err := client.BRPop(2*time.Second, key+"jobs").Result()
			if err == nil {
				fmt.Println("popped", job[1])
			}
			return err
		})
	}
}

func hear(client *redis.Client) {
	var subscription *redis.PubSub
	untilDone(func() (err error) {
		subscription, err = client.Subscribe(key + "news")
		return err
	})
	fmt.Println("subscribed")
	for {
		untilDone(func() error {
			message, err := subscription.ReceiveMessage()
			if err == nil {
				fmt.Println("heard", message.Payload)
			}
			return err
		})
	}
}
