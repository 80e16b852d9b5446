package org.apache.airflow.sdk;

public final class Context {}
