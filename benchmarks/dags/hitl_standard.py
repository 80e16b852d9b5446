"""Benchmark Dags that use the standard provider's operator."""

from airflow.providers.standard.operators.hitl import HITLOperator
from hitl_bench import dags

globals().update(dags("standard", HITLOperator))
