// Creates one Dag per line of a configuration file, and a Dag whose approval reminds and escalates.
package main

import (
	"os"
	"strings"
	"time"

	handoff "airflowhandoff"
)

// The path of the configuration file, which the test sets. Each line is DAG_ID=SCHEDULE.
var config string

func done(*handoff.Context) (any, error) { return "done", nil }

func escalating() *handoff.Dag {
	addresses := map[string]string{"alice": "alice@example.org", "bob": "bob@example.org"}
	dag := handoff.NewDag("escalating")
	dag.Task("pay", done).After(dag.ApprovalWith("approve", handoff.ApprovalPolicy{
		Subject:       "Pay?",
		AssignedUsers: []string{"alice"},
		SignedLinks:   true,
		Notifiers:     []handoff.Notifier{{"type": "email", "addresses": addresses}},
		RemindAfter:   time.Second,
		Escalation:    []handoff.EscalationStep{{After: 45 * time.Second, Users: []string{"bob"}}},
	}))
	return dag
}

func main() {
	tasks := handoff.New()
	tasks.Dag(escalating())
	content, _ := os.ReadFile(config)
	for _, line := range strings.Split(string(content), "\n") {
		if id, schedule, found := strings.Cut(line, "="); found {
			dag := handoff.NewDag(id).Schedule(schedule)
			dag.Task("load", done)
			tasks.Dag(dag)
		}
	}
	os.Exit(tasks.Run())
}
