"""Benchmark Dags that use Handoff's operator."""

from hitl_bench import dags

from airflow_handoff.operators.hitl import HITLOperator

globals().update(dags("handoff", HITLOperator))
