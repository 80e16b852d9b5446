// Typed tasks that exchange dates and decimals with Python, defer, use state and assets, and clean up.
package main

import (
	"errors"
	"log/slog"
	"os"
	"time"

	handoff "airflowhandoff"
)

type invoice struct {
	ID       handoff.UUID      `json:"id"`
	Amount   int               `json:"amount"`
	Price    handoff.Decimal   `json:"price"`
	Due      handoff.Date      `json:"due"`
	IssuedAt handoff.DateTime  `json:"issued_at"`
	Terms    handoff.TimeDelta `json:"terms"`
	Checksum uint64            `json:"checksum"`
}

type batch struct{ Invoices []invoice }

var ledger = handoff.AssetRef{Name: "invoice_ledger"}

func book(ctx *handoff.Context, args batch) ([]invoice, error) {
	count := len(args.Invoices)
	slog.Warn("booking", slog.Group("batch", "count", count))
	return args.Invoices, errors.Join(ctx.AssetState(ledger).Set("count", count),
		ctx.Emit(ledger, handoff.AssetEvent{Extra: map[string]int{"count": count}}))
}

func total(_ *handoff.Context, args struct{ Invoices []struct{ Amount int } }) (sum int, err error) {
	for _, invoice := range args.Invoices {
		sum += invoice.Amount
	}
	return sum, nil
}

func refunds(_ *handoff.Context, args batch) (negative []invoice, err error) {
	for _, invoice := range args.Invoices {
		if invoice.Amount < 0 {
			negative = append(negative, invoice)
		}
	}
	return negative, nil
}

// audit saves the ledger's count, and later reports it together with the latest asset event.
func audit(ctx *handoff.Context) (map[string]any, error) {
	var count int
	if _, err := ctx.AssetState(ledger).Get("count", &count); err != nil {
		return nil, err
	}
	if err := ctx.State().Set("count", count); err != nil {
		return nil, err
	}
	return nil, handoff.DeferUntil(time.Now().Add(10*time.Second), "report")
}

func report(ctx *handoff.Context) (map[string]any, error) {
	events, err := ctx.AssetEvents(ledger, handoff.EventQuery{Limit: 1, NewestFirst: true})
	if err != nil {
		return nil, err
	}
	if len(events) == 0 {
		return nil, handoff.Fail("the ledger has no events")
	}
	var count int
	_, err = ctx.State().Get("count", &count)
	return map[string]any{"stored": count, "emitted": events[0].Extra["count"]}, err
}

// watch runs until it is cancelled, for example by its execution_timeout.
func watch(ctx *handoff.Context) (any, error) {
	defer slog.Info("released the lock")
	<-ctx.Done()
	return nil, ctx.Err()
}

func main() {
	os.Exit(handoff.New().
		Task("invoices", "book", handoff.Typed(book)).
		Task("invoices", "total", handoff.Typed(total)).
		Task("invoices", "refunds", handoff.Typed(refunds)).
		Task("invoices", "audit", handoff.Returning(audit)).
		Resume("invoices", "audit", "report", handoff.Returning(report)).
		Task("invoices", "watch_go", handoff.Returning(watch)).
		Run())
}
