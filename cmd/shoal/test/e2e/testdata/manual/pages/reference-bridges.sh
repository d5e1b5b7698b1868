# shellcheck shell=bash

#: start
openssl req -x509 -newkey ed25519 -nodes -subj /CN=ca -keyout ca.key -out ca.crt
openssl genpkey -algorithm ed25519 -out server.key

#: after openssl req
says DNS:broker.example.org openssl x509 -in server.crt -text
