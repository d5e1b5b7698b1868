# shellcheck shell=bash

#: after openssl req
company_signs

#: before sed -i.old
# For Let's Encrypt, the commands must pass over a name that a node's certificate does not have yet.
echo 10.0.0.1 mq1.example.org >>/etc/hosts
SHOAL_API_ADDR=https://mq1.example.org:18083,$SHOAL_API_ADDR shoal cluster members
SHOAL_BROKER=mqtts://mq1.example.org:8883,$SHOAL_BROKER publish devices/sensor-1/temp 21.5

#: after sed -i.old
await shoal health
publish devices/sensor-1/temp 21.5
fails curl -sS --cacert shoal-cluster/ca.crt https://10.0.0.3:18083/livez

#: after shoal pub
cat /tmp/renewed.crt intermediate.crt >company.crt
each_node cat /run/shoal.pid >/tmp/pids

#: after cp company.crt
# Neither a renewal nor a new CA of shoal init changes the company's certificate.
rm shoal-cluster/10.0.0.1/node.{crt,key}
shoal init 10.0.0.1
shoal init --rotate add
cmp company.crt shoal-cluster/10.0.0.1/company.crt
counts 4 ': company' cat shoal-cluster/10.0.0.1/shoal.yaml
says trusted.crt cat shoal-cluster/env
for address in 10.0.0.{1,2,3}:{8883,18083}; do
	await says "$(sed -n 2p /tmp/renewed.crt | tr + .)" openssl s_client -connect "$address" -CAfile root.crt -verify_return_error
done
each_node cat /run/shoal.pid | cmp /tmp/pids
await shoal health
