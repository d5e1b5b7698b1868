# shellcheck shell=bash

#: start
echo 'topic read news' >vmq.acl

#: before openssl pkcs12
openssl req -x509 -newkey ed25519 -nodes -subj /CN=hivemq -keyout old.key -out old.crt
openssl pkcs12 -export -in old.crt -inkey old.key -passout pass:secret -out hivemq.p12

#: type -nokeys
echo secret

#: type -nocerts
echo secret
