// Advances a watermark in the state of an asset, and returns results that no task can expand over.
package main

import (
	"os"

	handoff "airflowhandoff"
)

type Watermark struct {
	LastID int `json:"last_id"`
}

func advanceWatermark(ctx *handoff.Context) (int, error) {
	store := ctx.AssetState(handoff.AssetRef{Name: "orders"})
	var mark Watermark
	if _, err := store.Get("mark", &mark); err != nil {
		return 0, err
	}
	if err := ctx.State().Set("seen", mark); err != nil {
		return 0, err
	}
	return mark.LastID, store.Set("mark", Watermark{mark.LastID + 1})
}

func main() {
	tasks := handoff.New()
	tasks.Task("watermark", "stub", handoff.Returning(advanceWatermark))
	tasks.Task("watermark", "hosted", handoff.Returning(advanceWatermark))
	tasks.Task("unmappable", "rows", func(*handoff.Context) (any, error) { return make([]int, 2000), nil })
	tasks.Task("unmappable", "text", func(*handoff.Context) (any, error) { return "a, b", nil })
	os.Exit(tasks.Run())
}
