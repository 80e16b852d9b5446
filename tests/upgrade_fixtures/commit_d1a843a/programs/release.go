// A native Dag with an approval.
package main

import (
	"os"

	handoff "airflowhandoff"
)

func main() {
	dag := handoff.NewDag("release")
	approve := dag.Approval("approve", func(*handoff.Context) (handoff.Question, error) {
		return handoff.Question{Subject: "Release version 2?"}, nil
	})
	dag.Task("publish", func(*handoff.Context) (any, error) { return "published", nil }).After(approve)
	os.Exit(dag.Run())
}
