// The probe of nacos_witness.py for nacos-sdk-go.
package main

import (
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/nacos-group/nacos-sdk-go/v2/clients"
	"github.com/nacos-group/nacos-sdk-go/v2/common/constant"
	"github.com/nacos-group/nacos-sdk-go/v2/model"
	"github.com/nacos-group/nacos-sdk-go/v2/vo"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	settings := vo.NacosClientParam{ClientConfig: constant.NewClientConfig(constant.WithNotLoadCacheAtStart(true),
		constant.WithUsername(os.Getenv("NACOS_USERNAME")), constant.WithPassword(os.Getenv("NACOS_PASSWORD")),
		constant.WithCacheDir("cache"), constant.WithLogDir("log"))}
	for _, address := range strings.Split(os.Getenv("NACOS_ADDR"), ",") {
		host, port, _ := strings.Cut(address, ":")
		settings.ServerConfigs = append(settings.ServerConfigs, *constant.NewServerConfig(host, must(strconv.ParseUint(port, 10, 16))))
	}
	config := must(clients.NewConfigClient(settings))
	naming := must(clients.NewNamingClient(settings))
	port := must(strconv.ParseUint(os.Args[1], 10, 16))

	shared := vo.ConfigParam{DataId: "shared", Group: "DEFAULT_GROUP", OnChange: func(_, _, _, text string) { fmt.Println("config", text) }}
	fmt.Println("config", must(config.GetConfig(shared)))
	must(0, config.ListenConfig(shared))
	must(config.PublishConfig(vo.ConfigParam{DataId: "from-" + os.Args[1], Group: "DEFAULT_GROUP", Content: "端口 " + os.Args[1]}))
	must(config.DeleteConfig(vo.ConfigParam{DataId: "obsolete-" + os.Args[1], Group: "DEFAULT_GROUP"}))
	must(naming.RegisterInstance(vo.RegisterInstanceParam{ServiceName: "probes", Ip: "127.0.0.1", Port: port, Weight: 1,
		Enable: true, Healthy: true, Ephemeral: true}))
	must(0, naming.Subscribe(&vo.SubscribeParam{ServiceName: "probes", SubscribeCallback: func(instances []model.Instance, _ error) {
		line := "instances"
		for _, one := range instances {
			if one.Healthy {
				line += fmt.Sprint(" ", one.Port)
			}
		}
		fmt.Println(line)
	}}))
	must(io.ReadAll(os.Stdin))
	must(naming.DeregisterInstance(vo.DeregisterInstanceParam{ServiceName: "probes", Ip: "127.0.0.1", Port: port, Ephemeral: true}))
}
