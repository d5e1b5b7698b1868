# shellcheck shell=bash

#: before shoal user add acme-wall
use_cluster
shoal tenant add acme
secret=$(shoal user add acme-plc-7 --tenant acme)
shoal rule add --user acme-plc-7 allow publish,subscribe 'ovens/#'
shoal pub -u acme-plc-7 -P "$secret" -i plc-7 -c -q 1 -r -t ovens/1 -m 95

#: after shoal session show plc-7
printed 'plc-7'

#: after shoal retained delete
printed '^1 deleted'
counts 0 'ovens/1' shoal retained list 'acme/#'
