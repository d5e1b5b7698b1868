# A small plant.
name: plant

x-person: &person
  role: view
  expires: 2030-01-31

users:
  - name: scada
    description: Leitwarte Süd
    groups: [applications]
    client-id: scada-1
  - name: ann
    <<: *person
    rules:
      - {deny: [publish], topics: ["#"]}
  - table: devices.csv
    groups: [devices]

groups:
  - name: devices
    rules:
      - allow: [publish]
        topics: ["plant/%u/#"]
  - name: applications
    rules:
      - {allow: [subscribe], topics: ["plant/#"]}

rules:
  - {deny: [connect], anonymous: true}
default: deny

histories:
  - name: plant
    topics: ["plant/#"]
    max-age: 7d
