package org.apache.airflow.sdk;

public final class Bundle {
  String name;
  Class<? extends Task> task;

  public Bundle register(String dagId, String taskId, Class<? extends Task> taskClass) {
    name = dagId + "." + taskId;
    task = taskClass;
    return this;
  }
}
