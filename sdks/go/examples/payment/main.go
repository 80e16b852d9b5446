// A native Dag in which two of three approvers must approve a payment, by email.
package main

import (
	"os"
	"time"

	handoff "airflowhandoff"
)

func total(*handoff.Context) (int, error) { return 4200, nil }

func pay(*handoff.Context) (string, error) { return "paid", nil }

func main() {
	addresses := map[string]string{}
	for _, user := range []string{"alice", "bob", "carol", "operator"} {
		addresses[user] = user + "@example.org"
	}
	dag := handoff.NewDag("payment_go")
	approval := dag.ApprovalWith("approve", handoff.ApprovalPolicy{
		Subject:           "Pay {{ ti.xcom_pull(task_ids='total') }}?",
		AssignedUsers:     []string{"alice", "bob", "carol"},
		RequiredApprovals: 2,
		DenySelfApproval:  true,
		SignedLinks:       true,
		Params:            map[string]map[string]any{"account": {"type": "string", "default": "operations"}},
		Notifiers:         []handoff.Notifier{{"type": "email", "addresses": addresses}},
		RemindAfter:       4 * time.Hour,
		Escalation:        []handoff.EscalationStep{{After: 24 * time.Hour, Users: []string{"operator"}}},
	}).After(dag.Task("total", handoff.Returning(total)))
	dag.Task("pay", handoff.Returning(pay)).After(approval)
	os.Exit(dag.Run())
}
