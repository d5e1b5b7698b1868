# shellcheck shell=bash

#: after shoal user add edge-1
cp "${output:?}" /tmp/edge-1.secret
shoal user add app --group applications >/tmp/app.secret

#: before shoal history add
# Recorded from npm's sparkplug-client. The data name temp=21.5 and rpm=-900 only by their aliases.
base64 -d >/tmp/NBIRTH <<<'CICA+cerNBIaChROb2RlIENvbnRyb2wvUmViaXJ0aCALcAASHQoFTW90b3IgE5IBERINCgNycG0gA1D8+P//DygBEgsKBWJkU2VxIAhYABgA'
base64 -d >/tmp/DBIRTH <<<'CICA+cerNBIPCgR0ZW1wEAAgCWUAAKxBEg8KA3JwbRABIANQ/Pj//w8YAQ=='
base64 -d >/tmp/DDATA <<<'CICA+cerNBIJEAAgCWUAAKxBEgoQASADUPz4//8PGAI='
await as app pub -t spBv1.0/STATE/app -m '{"online": true}' -r
await says online as edge-1 sub -t spBv1.0/STATE/app -C 1 -W 5
as app pub -t spBv1.0/plant/NCMD/edge-1 -n
as app pub -t spBv1.0/plant/DCMD/edge-1/press -n
as app sub -t 'spBv1.0/#' -E
as edge-1 sub -t 'spBv1.0/plant/DCMD/edge-1/#' -E
fails as edge-1 pub -t spBv1.0/plant/NDATA/edge-2 -n

#: before shoal readings
as edge-1 pub -t spBv1.0/plant/NBIRTH/edge-1 -f /tmp/NBIRTH
for type in DBIRTH DDATA; do as edge-1 pub -t spBv1.0/plant/$type/edge-1/press -f /tmp/$type; done

#: after shoal readings
printed '^OK'
printed '^spBv1.0/plant/DDATA/edge-1/press +temp +21\.5'
as edge-1 pub -t spBv1.0/plant/DDEATH/edge-1/press -n
says '^PROBLEM.*stale' shoal readings 'spBv1.0/#' --max temp=80

#: before >postgres.url
start_postgres
fenced 'name: metrics' >metrics.yaml

#: before shoal connector retry
# The connector has missed the births, so it asks for them.
as edge-1 sub -t spBv1.0/plant/NCMD/edge-1 -C 1 -W 100 -d >/tmp/request 2>/tmp/packets &
await grep SUBACK /tmp/packets
as edge-1 pub -t spBv1.0/plant/DDATA/edge-1/press -f /tmp/DDATA
wait $!
grep -q 'Node Control/Rebirth' /tmp/request
await says DDATA shoal connector set-aside metrics
as edge-1 pub -t spBv1.0/plant/NBIRTH/edge-1 -f /tmp/NBIRTH
as edge-1 pub -t spBv1.0/plant/DBIRTH/edge-1/press -f /tmp/DBIRTH

#: before SELECT * FROM metrics
await counts 2 '^press\|temp\|21.5$' sql 'SELECT device, name, value FROM metrics' # of the birth, and of the dead letter
