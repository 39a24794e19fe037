// NATS's own Go client, unmodified, in ordinary programs. usage: nats_go HOST:PORT,...   (run by nats_clients_test.py)
package main

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"math/rand"
	"os"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

const limit = 30 * time.Second

var links []*nats.Conn
var js []nats.JetStreamContext
var answers = bufio.NewScanner(os.Stdin)

func failUnless(holds bool, seen ...any) {
	if !holds {
		_, _, line, _ := runtime.Caller(2)
		panic(fmt.Sprint("line ", line, ": ", seen))
	}
}

func holds(claim bool, seen ...any) { failUnless(claim, seen...) }
func works(err error)               { failUnless(err == nil, err) }

func must[T any](value T, err error) T {
	failUnless(err == nil, err)
	return value
}

func until(claim func() bool) {
	for end := time.Now().Add(limit); !claim(); time.Sleep(20 * time.Millisecond) {
		failUnless(time.Now().Before(end), "never")
	}
}

func fault(words string) {
	fmt.Println("!", words)
	answers.Scan()
}

func addStream(name string, retention nats.RetentionPolicy) {
	must(js[0].AddStream(&nats.StreamConfig{Name: name, Subjects: []string{name + ".>"}, Replicas: 3, Retention: retention}))
	for _, one := range js { // now each node knows its subjects
		must(one.StreamInfo(name))
	}
}

func aWorkerThatDrainsLeavesTheRestToTheOthers() {
	var done atomic.Int64
	var members []*nats.Subscription
	for _, link := range links[1:] {
		members = append(members, must(link.QueueSubscribe("work", "q", func(*nats.Msg) { done.Add(1) })))
		must(link.Subscribe("ready", func(m *nats.Msg) { m.Respond(nil) }))
	}
	until(func() bool { _, err := links[0].Request("ready", nil, limit); return err == nil })
	for i := 0; i < 20000; i++ {
		works(links[0].Publish("work", nil))
		if i == 10000 {
			works(members[0].Drain())
		}
	}
	until(func() bool { return done.Load() == 20000 })
	_, err := links[0].Request("nobody", nil, limit)
	holds(errors.Is(err, nats.ErrNoResponders), err)
}

func aWorkQueueIsPulledEmpty() {
	addStream("jobs", nats.WorkQueuePolicy)
	for i := 0; i < 1000; i++ {
		must(js[1].PublishAsync("jobs.new", []byte(fmt.Sprint(i))))
	}
	<-js[1].PublishAsyncComplete()
	sub := must(js[2].PullSubscribe("jobs.new", "w"))
	works(must(sub.Fetch(1))[0].Nak(nats.AckWait(limit)))
	for next := 0; next < 1000; {
		for _, m := range must(sub.Fetch(64)) {
			holds(string(m.Data) == fmt.Sprint(next), string(m.Data), next)
			works(m.Ack())
			next++
		}
	}
	_, err := sub.Fetch(1, nats.MaxWait(200*time.Millisecond))
	holds(errors.Is(err, nats.ErrTimeout), err)
	until(func() bool { return must(js[0].StreamInfo("jobs")).State.Msgs == 0 })
}

func aDurablePushConsumerGoesOnWhereItWas() {
	addStream("feed", nats.InterestPolicy)
	must(js[0].AddConsumer("feed", &nats.ConsumerConfig{Durable: "d", DeliverSubject: "to.d", AckPolicy: nats.AckAllPolicy}))
	for round, one := range js {
		until(func() bool { return !must(one.ConsumerInfo("feed", "d")).PushBound })
		must(js[0].Publish("feed.a", nil))
		sub := must(one.SubscribeSync("", nats.Bind("feed", "d")))
		m := must(sub.NextMsg(limit))
		holds(must(m.Metadata()).Sequence.Stream == uint64(round+1))
		works(m.AckSync())
		works(sub.Unsubscribe())
	}
	until(func() bool { return must(js[0].StreamInfo("feed")).State.Msgs == 0 })
}

func bucketsAndObjectsAreKept() {
	kv := must(js[0].CreateKeyValue(&nats.KeyValueConfig{Bucket: "conf", History: 2, Replicas: 3}))
	far := must(js[1].KeyValue("conf"))
	revision := must(kv.Create("a", []byte("1")))
	_, err := far.Create("a", nil)
	holds(errors.Is(err, nats.ErrKeyExists), err)
	watch := must(far.WatchAll())
	holds((<-watch.Updates()).Revision() == revision && <-watch.Updates() == nil)
	must(kv.Update("a", []byte("2"), revision))
	holds(string((<-watch.Updates()).Value()) == "2")
	holds(len(must(kv.History("a"))) == 2 && must(kv.Keys())[0] == "a")
	holds(string(must(far.GetRevision("a", revision)).Value()) == "1")
	works(kv.Purge("a"))
	works(js[2].DeleteKeyValue("conf"))

	store := must(js[1].CreateObjectStore(&nats.ObjectStoreConfig{Bucket: "files", Replicas: 3}))
	blob := make([]byte, 5000000)
	rand.Read(blob)
	must(store.PutString("a", "old"))
	must(store.PutBytes("a", blob))
	holds(bytes.Equal(must(must(js[2].ObjectStore("files")).GetBytes("a")), blob))
	holds(len(must(store.List())) == 1)
	works(store.Delete("a"))
	holds(must(store.Status()).Size() < 1000)
}

func anOrderedConsumerOutlivesLeaders() {
	addStream("life", nats.LimitsPolicy)
	sub := must(js[1].SubscribeSync("life.a", nats.OrderedConsumer(), nats.IdleHeartbeat(500*time.Millisecond)))
	for i := 1; i <= 300; i++ {
		until(func() bool {
			_, err := js[i%3].Publish("life.a", []byte(fmt.Sprint(i)), nats.MsgId(fmt.Sprint(i)), nats.AckWait(time.Second))
			return err == nil
		})
		holds(string(must(sub.NextMsg(limit)).Data) == fmt.Sprint(i))
		if i%100 == 30 {
			fault("kill " + must(js[0].StreamInfo("life")).Cluster.Leader)
		} else if i%100 == 70 {
			fault("heal")
		}
	}
}

func main() {
	urls := strings.Split(os.Args[1], ",")
	for i := range urls {
		order := strings.Join(append(urls[i:], urls[:i]...), ",")
		links = append(links, must(nats.Connect(order, nats.DontRandomize(), nats.ReconnectWait(50*time.Millisecond))))
		js = append(js, must(links[i].JetStream(nats.MaxWait(limit))))
	}
	cases := []struct {
		name string
		run  func()
	}{
		{"a_worker_that_drains_leaves_the_rest_to_the_others", aWorkerThatDrainsLeavesTheRestToTheOthers},
		{"a_work_queue_is_pulled_empty", aWorkQueueIsPulledEmpty},
		{"a_durable_push_consumer_goes_on_where_it_was", aDurablePushConsumerGoesOnWhereItWas},
		{"buckets_and_objects_are_kept", bucketsAndObjectsAreKept},
		{"an_ordered_consumer_outlives_leaders", anOrderedConsumerOutlivesLeaders},
	}
	fmt.Printf("1..%d\n", len(cases))
	status := 0
	for i, one := range cases {
		func() {
			defer func() {
				if trouble := recover(); trouble != nil {
					fmt.Printf("# %v\nnot ", trouble)
					status = 1
				}
				fmt.Printf("ok %d - %s\n", i+1, one.name)
			}()
			one.run()
		}()
	}
	os.Exit(status)
}
