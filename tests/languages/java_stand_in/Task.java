package org.apache.airflow.sdk;

public interface Task {
  void execute(Context context, Client client) throws Exception;
}
