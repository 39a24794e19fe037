// An ordinary server without anything to install on the nodes. Build it first:
//
//	CGO_ENABLED=0 go build -o bin/hello main.go
package main

import (
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
)

func main() {
	http.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(w, "Hello from", os.Getenv("INSTANCE"))
	})
	log.Fatal(http.ListenAndServe(net.JoinHostPort(os.Getenv("HOST"), os.Getenv("PORT")), nil))
}
