// A native Dag in which two of three approvers must approve a payment, by email.
package main

import (
	"os"
	"time"

	handoff "airflowhandoff"
)

func total(*handoff.Context) (int, error) { return 4200, nil }

func pay(_ *handoff.Context, args struct{ Amount int }) (int, error) { return args.Amount, nil }

func main() {
	addresses := map[string]string{}
	for _, user := range []string{"alice", "bob", "carol", "operator"} {
		addresses[user] = user + "@example.org"
	}
	dag := handoff.NewDag("payment_go")
	approval := dag.ApproveValue("approve", dag.Task("total", handoff.Returning(total)), handoff.ApprovalPolicy{
		Subject:           "Pay this amount?",
		AssignedUsers:     []string{"alice", "bob", "carol"},
		RequiredApprovals: 2,
		DenySelfApproval:  true,
		SignedLinks:       true,
		Params:            map[string]map[string]any{"account": {"type": "string", "default": "operations"}},
		Notifiers:         []handoff.Notifier{{"type": "email", "addresses": addresses}},
		RemindAfter:       4 * time.Hour,
		Escalation:        []handoff.EscalationStep{{After: 24 * time.Hour, Users: []string{"operator"}}},
	})
	dag.Task("pay", handoff.Typed(pay)).Arg("amount", approval)
	os.Exit(dag.Run())
}
