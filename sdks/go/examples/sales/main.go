// A native Dag with an approval task. The Rust and Python SDKs contain the same example.
package main

import (
	"log/slog"
	"os"
	"time"

	handoff "airflowhandoff"
)

func extract(ctx *handoff.Context) (rows []int, err error) {
	var limit int
	err = ctx.Param("limit", &limit)
	for row := 1; row <= limit; row++ {
		rows = append(rows, row)
	}
	return rows, err
}

func scale(_ *handoff.Context, args struct{ Row, Factor, Plus int }) (int, error) {
	return args.Row*args.Factor + args.Plus, nil
}

func total(_ *handoff.Context, args struct{ Rows []int }) (sum int, err error) {
	for _, row := range args.Rows {
		sum += row
	}
	return sum, nil
}

type payment struct{ Amount int }

func choose(_ *handoff.Context, args payment) (string, error) {
	if args.Amount > 5 {
		return "approve", nil
	}
	return "small", nil
}

func pay(_ *handoff.Context, args payment) (int, error) { return args.Amount, nil }

func done(*handoff.Context) (any, error) {
	slog.Info("done")
	return nil, nil
}

func main() {
	sales := handoff.NewDag("sales_go").Schedule("@daily").Tags("example").Param("limit", 3).
		StartDate(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC))
	numbers := sales.Task("extract", handoff.Returning(extract)).Retries(2).RetryDelay(5 * time.Second)
	scaled := sales.Task("scale", handoff.Typed(scale)).
		Expand("row", numbers).Expand("factor", []int{1, 10}).Arg("plus", 1)
	sum := sales.Task("total", handoff.Typed(total)).Arg("rows", scaled)
	choice := sales.Branch("choose", handoff.Typed(choose)).Arg("amount", sum)
	approved := sales.ApproveValue("approve", sum, handoff.ApprovalPolicy{Subject: "Pay this total?"}).After(choice)
	sales.Task("small", handoff.Returning(done)).After(choice)
	books := sales.Group("books")
	opened := books.Task("unlock", handoff.Returning(done)).After(approved)
	paid := books.Task("pay", handoff.Typed(pay)).Arg("amount", approved).After(opened).Outlet("books")
	books.Task("lock", handoff.Returning(done)).After(paid).AsTeardown(opened)
	os.Exit(sales.Run())
}
