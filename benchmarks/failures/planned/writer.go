// A sarama producer with default settings, which behaves as those of writer.py do.
package main

import (
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/IBM/sarama"
)

func main() {
	servers, topic := strings.Split(os.Args[1], ","), os.Args[2]
	rate, _ := strconv.Atoi(os.Args[3])
	config := sarama.NewConfig()
	config.Producer.Return.Successes = true
	config.Producer.Return.Errors = false
	producer, err := sarama.NewAsyncProducer(servers, config)
	if err != nil {
		log.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		io.Copy(io.Discard, os.Stdin)
		close(ended)
	}()
	go func() {
		ticks := time.Tick(time.Second / time.Duration(rate))
		for number := 0; ; number++ {
			select {
			case <-ended:
				producer.AsyncClose()
				return
			case <-ticks:
				text := sarama.StringEncoder(strconv.Itoa(number))
				producer.Input() <- &sarama.ProducerMessage{Topic: topic, Key: text, Value: text}
			}
		}
	}()
	for sent := range producer.Successes() {
		fmt.Printf("%s %d %f\n", sent.Value, sent.Partition, float64(time.Now().UnixMicro())/1e6)
	}
}
