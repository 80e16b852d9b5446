package airflowhandoff

import (
	"fmt"
	"slices"
	"time"

	"airflowhandoff/internal/codec"
	"airflowhandoff/messages"
)

// AssetRef identifies an asset by its name or, if the name is empty, by its URI as Airflow normalizes it.
type AssetRef struct{ Name, URI string }

func (a AssetRef) buildSelector() (messageSuffix string, fields object) {
	if a.Name != "" {
		return "ByName", object{"name": a.Name}
	}
	return "ByUri", object{"uri": a.URI}
}

// AssetEvent describes an event for Context.Emit. All fields are optional.
type AssetEvent struct {
	Extra        any    // a map or struct
	PartitionKey string // Airflow 3.3 ignores it if Alias is set
	Alias        string // an asset alias that the task declares as an outlet
}

// Emit records an asset event, which Airflow creates when the task succeeds.
//
// The asset is looked up first, because Airflow silently drops events of unknown assets. Use IsNotFound to detect one.
func (c *Context) Emit(asset AssetRef, event AssetEvent) error {
	var extra map[string]codec.Raw
	if err := convert(event.Extra, &extra, codec.Exact); err != nil {
		return fmt.Errorf("the extra of an asset event must be a JSON object: %w", err)
	}
	suffix, selector := asset.buildSelector()
	reply, err := c.Request("GetAsset"+suffix, selector)
	if err != nil {
		return err
	}
	name, _ := reply["name"].(string)
	uri, _ := reply["uri"].(string)
	outlet := messages.AssetProfile{Type: "Asset", Name: name, URI: uri}
	body := object{"dest_asset_key": object{"name": name, "uri": uri}, "extra": extra}
	if event.PartitionKey != "" {
		body["partition_key"] = event.PartitionKey
	}
	if event.Alias != "" {
		outlet = messages.AssetProfile{Type: "AssetAlias", Name: event.Alias}
		body["source_alias_name"] = event.Alias
		body["dest_asset_extra"] = object{}
	}
	c.effects.Lock()
	defer c.effects.Unlock()
	c.effects.addOutlet(outlet)
	c.effects.events = append(c.effects.events, body)
	return nil
}

func (e *effects) addOutlet(outlet messages.AssetProfile) {
	if !slices.Contains(e.outlets, outlet) {
		e.outlets = append(e.outlets, outlet)
	}
}

// EventQuery filters asset events. The zero value selects all events, oldest first.
type EventQuery struct {
	After, Before time.Time // inclusive
	Limit         int64
	NewestFirst   bool
}

// AssetEvents returns the events of an asset.
func (c *Context) AssetEvents(asset AssetRef, query EventQuery) ([]messages.AssetEventResponse, error) {
	ascending := !query.NewestFirst
	reply, err := Send(c, messages.GetAssetEventByAsset{Name: nilIfZero(asset.Name), URI: nilIfZero(asset.URI),
		After: query.After, Before: query.Before, Limit: nilIfZero(query.Limit), Ascending: &ascending})
	return reply.AssetEvents, err
}

// AliasEvents returns the events that were emitted through an asset alias.
func (c *Context) AliasEvents(alias string, query EventQuery) ([]messages.AssetEventResponse, error) {
	ascending := !query.NewestFirst
	reply, err := Send(c, messages.GetAssetEventByAssetAlias{AliasName: alias,
		After: query.After, Before: query.Before, Limit: nilIfZero(query.Limit), Ascending: &ascending})
	return reply.AssetEvents, err
}

func nilIfZero[T comparable](value T) *T {
	var zero T
	if value == zero {
		return nil
	}
	return &value
}
