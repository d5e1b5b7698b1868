apiVersion: 1
datasources:
  - name: Factory
    uid: factory
    type: grafana-postgresql-datasource
    url: postgres:5432
    user: grafana
    isDefault: true
    jsonData: {database: factory, sslmode: disable, timeInterval: 1s}
    secureJsonData: {password: example-grafana}
