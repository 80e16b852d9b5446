// A whole Dag with a person in it; examples/sales.rs in Rust and examples/sales.py in Python are the same.
package main

import (
	"fmt"
	"os"
	"time"

	handoff "airflowhandoff"
)

func extract(ctx *handoff.Context) (any, error) {
	var limit int
	if err := ctx.Param("limit", &limit); err != nil {
		return nil, err
	}
	rows := []int{}
	for row := 1; row <= limit; row++ {
		rows = append(rows, row)
	}
	return rows, nil
}

type one struct{ Row, Factor, Plus int }

func scale(_ *handoff.Context, given one) (any, error) {
	return given.Row*given.Factor + given.Plus, nil
}

type rows struct{ Rows []int }

func total(_ *handoff.Context, given rows) (any, error) {
	sum := 0
	for _, row := range given.Rows {
		sum += row
	}
	return sum, nil
}

func choose(ctx *handoff.Context) (any, error) {
	var total int
	if _, err := ctx.XComInto("total", &total); err != nil {
		return nil, err
	}
	if total > 5 {
		return "approve", nil
	}
	return "small", nil
}

func question(ctx *handoff.Context) (handoff.Question, error) {
	var total int
	_, err := ctx.XComInto("total", &total)
	return handoff.Question{Subject: fmt.Sprintf("Pay %d?", total)}, err
}

func done(*handoff.Context) (any, error) {
	handoff.Logger("sales").Info("done")
	return nil, nil
}

func main() {
	sales := handoff.NewDag("sales_go").Schedule("@daily").Tags("example").Param("limit", 3).
		StartDate(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC))
	numbers := sales.Task("extract", extract).Retries(2).RetryDelay(5 * time.Second)
	scaled := sales.Task("scale", handoff.WithArguments(scale, one{})).
		Expand("row", numbers).Expand("factor", []int{1, 10}).Arg("plus", 1)
	sum := sales.Task("total", handoff.WithArguments(total, rows{})).Arg("rows", scaled)
	choice := sales.Branch("choose", choose).After(sum)
	approve := sales.Approval("approve", question).After(choice)
	sales.Task("small", done).After(choice)
	books := sales.Group("books")
	opened := books.Task("unlock", done).After(approve)
	paid := books.Task("pay", done).After(opened).Outlet("books")
	books.Task("lock", done).After(paid).AsTeardown(opened)
	os.Exit(sales.Run())
}
