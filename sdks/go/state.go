package airflowhandoff

import (
	"fmt"
	"time"

	"airflowhandoff/internal/codec"
)

// store implements both state stores, whose messages differ only in their names and in how they identify the owner.
type store struct {
	client *client
	name   string
	owner  object
}

// TaskStore holds values that persist across the tries of a task instance.
type TaskStore struct{ store }

// AssetStore holds values that belong to an asset.
type AssetStore struct{ store }

// State returns the state store of this task instance.
func (c *Context) State() TaskStore {
	return TaskStore{store{c.client, "TaskStateStore", object{"ti_id": c.id}}}
}

// AssetState returns the state store of an asset, which the task must declare as an inlet or outlet.
func (c *Context) AssetState(asset AssetRef) AssetStore {
	suffix, owner := asset.buildSelector()
	return AssetStore{store{c.client, "AssetStateStore" + suffix, owner}}
}

// Get decodes the value of a key, and reports whether it exists.
func (s store) Get(key string, into any) (bool, error) {
	reply, err := s.client.request("Get"+s.name, merge(s.owner, object{"key": key}))
	if IsNotFound(err) {
		return false, nil
	}
	if err == nil {
		err = reply["value"].Decode(into, codec.Exact)
	}
	if err != nil {
		return false, fmt.Errorf("cannot read the state %q: %w", key, err)
	}
	return true, nil
}

// Set stores a JSON-compatible value that never expires.
func (s TaskStore) Set(key string, value any) error {
	return s.write("Set", object{"key": key, "value": value, "expires_at": nil})
}

// SetUntil stores a JSON-compatible value that expires at the given time.
func (s TaskStore) SetUntil(key string, value any, expires time.Time) error {
	return s.write("Set", object{"key": key, "value": value, "expires_at": expires})
}

// Set stores a JSON-compatible value.
func (s AssetStore) Set(key string, value any) error {
	return s.write("Set", object{"key": key, "value": value})
}

// Delete removes a key.
func (s store) Delete(key string) error { return s.write("Delete", object{"key": key}) }

// Clear removes all keys.
func (s store) Clear() error { return s.write("Clear", nil) }

func (s store) write(verb string, fields object) error {
	_, err := s.client.request(verb+s.name, merge(s.owner, fields))
	return err
}
