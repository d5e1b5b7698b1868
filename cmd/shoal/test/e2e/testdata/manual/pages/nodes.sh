# shellcheck shell=bash

#: before shoal init 10.0.0.4
hosts 10.0.0.4

#: after lists four nodes
printed '^10.0.0.4 '

#: after shoal cluster remove
lose 10.0.0.4

#: before chown shoal: /var/lib/shoal
await shoal cluster can-lose 10.0.0.3
ssh root@10.0.0.3 'systemctl kill shoal && rm -r /var/lib/shoal && mkdir /var/lib/shoal'

#: before shoal cluster shards
await shoal cluster can-lose 10.0.0.1
