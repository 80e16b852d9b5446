"""The doctor's Dag for an Airflow that keeps attachments in S3."""

from airflow_handoff.doctor.dag import doctor_dag

dag = doctor_dag("s3_doctor")
