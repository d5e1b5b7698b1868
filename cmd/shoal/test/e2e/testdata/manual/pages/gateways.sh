# shellcheck shell=bash

#: after shoal readings 'devices/gateway-1/#'
printed '^devices/gateway-1/data#oven-1 +temp +95'
printed '^devices/gateway-1/data#oven-2 +temp +61\.5'
shoal health

#: refused # exits with 3
test "${code:?}" = 3
printed '^PROBLEM: 1 of 2 outside.*oven-1'

#: before >postgres.url
start_postgres
fenced 'name: samples' >samples.yaml

#: after shoal connector test
printed oven-2
says '^0$' sql 'SELECT count(*) FROM samples'

#: before SELECT * FROM samples
await says '^3$' sql 'SELECT count(*) FROM samples'
says '^oven-1\|95\|0 oven-2\|61.5\|0 oven-1\|70\|600$' sql "SELECT string_agg(concat_ws('|', device, temp, ${now:?} - extract(epoch FROM time)::bigint), ' ' ORDER BY time DESC, device) FROM samples"
keep_publishing devices/gateway-1/data "$(tr -d '\n' <batch.json)" &>/dev/null
says oven-2 shoal connector test samples # the running connector, with a live message
