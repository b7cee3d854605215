// Prints the records of partition 0 of some topics, from their starts, as "TOPIC OFFSET VALUE".
//
//	readers LIBRARY BROKERS read_committed|read_uncommitted TOPIC:LAST_OFFSET...
package main

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

// A reader passes records to take, until that returns false.
type reader func(brokers []string, topic string, isCommitted bool, take func(int64, []byte) bool)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func withKafkaGo(brokers []string, topic string, isCommitted bool, take func(int64, []byte) bool) {
	config := kafka.ReaderConfig{Brokers: brokers, Topic: topic, MaxWait: time.Second}
	if isCommitted {
		config.IsolationLevel = kafka.ReadCommitted
	}
	for consumer := kafka.NewReader(config); ; {
		if message := must(consumer.ReadMessage(context.Background())); !take(message.Offset, message.Value) {
			return
		}
	}
}

func withSarama(brokers []string, topic string, isCommitted bool, take func(int64, []byte) bool) {
	config := sarama.NewConfig()
	if isCommitted {
		config.Consumer.IsolationLevel = sarama.ReadCommitted
	}
	consumer := must(sarama.NewConsumer(brokers, config))
	for message := range must(consumer.ConsumePartition(topic, 0, sarama.OffsetOldest)).Messages() {
		if !take(message.Offset, message.Value) {
			return
		}
	}
}

func withFranzGo(brokers []string, topic string, isCommitted bool, take func(int64, []byte) bool) {
	level := kgo.ReadUncommitted()
	if isCommitted {
		level = kgo.ReadCommitted()
	}
	client := must(kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(level)))
	for {
		fetches := client.PollFetches(context.Background())
		for _, record := range must(fetches.Records(), fetches.Err()) {
			if !take(record.Offset, record.Value) {
				return
			}
		}
	}
}

func main() {
	read := map[string]reader{"kafka-go": withKafkaGo, "sarama": withSarama, "franz-go": withFranzGo}[os.Args[1]]
	for _, wanted := range os.Args[4:] {
		topic, text, _ := strings.Cut(wanted, ":")
		last := must(strconv.ParseInt(text, 10, 64))
		read(strings.Split(os.Args[2], ","), topic, os.Args[3] == "read_committed", func(offset int64, value []byte) bool {
			fmt.Println(topic, offset, string(value))
			return offset < last
		})
	}
}
