// A default consumer that prints its partitions, like tests/clients/group_member.py. Arguments: servers, group, topic.
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	topic, owned := os.Args[3], map[int32]bool{}
	tell := func(isOwned bool) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, changed map[string][]int32) {
			for _, partition := range changed[topic] {
				owned[partition] = isOwned
			}
			names := [][]any{}
			for partition, has := range owned {
				if has {
					names = append(names, []any{topic, partition})
				}
			}
			json.NewEncoder(os.Stdout).Encode(map[string]any{"assigned": names})
		}
	}
	client, err := kgo.NewClient(
		kgo.SeedBrokers(os.Args[1]), kgo.ConsumerGroup(os.Args[2]), kgo.ConsumeTopics(topic),
		kgo.OnPartitionsAssigned(tell(true)), kgo.OnPartitionsRevoked(tell(false)), kgo.OnPartitionsLost(tell(false)),
	)
	if err != nil {
		log.Fatal(err)
	}
	for {
		client.PollFetches(context.Background())
	}
}
