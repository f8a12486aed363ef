// An HTTPS server with HTTP/2 and Encrypted Client Hello, which Python lacks. Needs Go 1.24.
//
// Arguments: certificate, key, the folder to serve, and the file for its ECHConfigList.
// The script /how.js writes into the page how its request has arrived.
package main

import (
	"crypto/ecdh"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"log"
	"net/http"
	"os"
	"slices"
)

const publicName = "cover.test"

func withLength(data []byte) []byte {
	return append([]byte{byte(len(data) >> 8), byte(len(data))}, data...)
}

func how(response http.ResponseWriter, request *http.Request) {
	way := "plain"
	if request.TLS.ECHAccepted {
		way = "ECH"
	} else if request.TLS.ServerName != request.Host {
		way = "shared"
	} else if request.RemoteAddr[0] == '[' {
		way = "IPv6"
	}
	response.Header().Set("Content-Type", "text/javascript")
	fmt.Fprintf(response, "document.write('<p>%s %s</p>')", request.Host, way)
}

func main() {
	key, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err != nil {
		log.Fatal(err)
	}
	// ID 1, X25519, the key, HKDF-SHA256 with AES-128-GCM, no padding, the public name, no extensions.
	contents := slices.Concat([]byte{1, 0, 0x20}, withLength(key.PublicKey().Bytes()), withLength([]byte{0, 1, 0, 1}),
		[]byte{0, byte(len(publicName))}, []byte(publicName), withLength(nil))
	config := append([]byte{0xfe, 0x0d}, withLength(contents)...)
	if err := os.WriteFile(os.Args[4], withLength(config), 0o644); err != nil {
		log.Fatal(err)
	}
	http.HandleFunc("/how.js", how)
	http.Handle("/", http.FileServer(http.Dir(os.Args[3])))
	keys := []tls.EncryptedClientHelloKey{{Config: config, PrivateKey: key.Bytes()}}
	server := http.Server{Addr: ":443", TLSConfig: &tls.Config{EncryptedClientHelloKeys: keys}}
	log.Fatal(server.ListenAndServeTLS(os.Args[1], os.Args[2]))
}
