default:
  token: a-token
  url: http://airflow.example.org
