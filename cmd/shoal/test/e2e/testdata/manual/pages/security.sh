# shellcheck shell=bash

#: after rm shoal-cluster/
await says "$(sed -n 2p shoal-cluster/10.0.0.1/node.crt | tr + .)" openssl s_client -connect 10.0.0.1:8883
curl -fsS --cacert shoal-cluster/ca.crt https://mqtt.example.org:18083/livez

#: after -enddate
printed "$(openssl x509 -noout -enddate -in shoal-cluster/10.0.0.1/node.crt)"
says "$(sed -n 2p shoal-cluster/10.0.0.1/node.crt | tr + .)" openssl s_client -connect 10.0.0.1:7947
