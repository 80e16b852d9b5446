versions: ["3.3", "3.4"]
features:
  - {name: native, title: Native Dags, airflow: {"3.3": {absent: requires 3.4}, "3.4": coordinator}}
