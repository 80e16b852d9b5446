// A native Dag whose approval is run by the program.
package main

import (
	"os"

	handoff "airflowhandoff"
)

func main() {
	dag := handoff.NewDag("go_approval")
	nothing := func(*handoff.Context) (any, error) { return nil, nil }
	question := func(*handoff.Context) (handoff.Question, error) { return handoff.Question{Subject: "Pay?"}, nil }
	approve := dag.Approval("approve", question).After(dag.Task("total", nothing))
	dag.Task("pay", nothing).After(dag.Task("prepare", nothing).After(approve))
	os.Exit(dag.Run())
}
