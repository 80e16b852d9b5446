package airflowhandoff

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"reflect"
	"strings"
	"sync"

	"airflowhandoff/messages"
)

// Context describes the running task instance and gives it access to Airflow.
//
// It is also a context.Context, which is cancelled when the process receives SIGTERM: for example, if the task
// exceeds its execution_timeout or is marked as failed.
type Context struct {
	context.Context
	DagID, TaskID, RunID string
	TryNumber, MapIndex  int64
	ShouldRetry          bool           // whether the task is retried if this try fails
	RescheduleCount      int64          // how many times this try has been rescheduled
	Startup              map[string]any // the complete StartupDetails message
	tiContext            messages.TIRunContext
	id, label            string
	bound                bool // whether the function has read its arguments
	client               *client
	dag                  *Dag // nil unless the task belongs to a native Dag
	resumed              *resumption
	effects              *effects
	*replay
}

// effects accumulates what the task has emitted and skipped.
type effects struct {
	sync.Mutex
	outlets []messages.AssetProfile
	events  []object
	skipped []string
}

func newContext(parent context.Context, client *client, startup map[string]any) *Context {
	var start messages.StartupDetails
	fill(reflect.ValueOf(&start).Elem(), startup)
	ti := start.TI
	tiContext := start.TIContext
	c := &Context{Context: parent, DagID: ti.DagID, TaskID: ti.TaskID, RunID: ti.RunID, TryNumber: ti.TryNumber,
		MapIndex: -1, ShouldRetry: tiContext.ShouldRetry, RescheduleCount: tiContext.TaskRescheduleCount, Startup: startup,
		tiContext: tiContext, id: ti.ID, client: client, resumed: readResumption(tiContext),
		effects: &effects{}, replay: &replay{answers: readAnswers(tiContext)}}
	if ti.MapIndex != nil {
		c.MapIndex = *ti.MapIndex
	}
	return c
}

// Request sends a message that the messages package does not define, and returns the body of the reply. See also Send.
func (c *Context) Request(kind string, fields map[string]any) (map[string]any, error) {
	reply, err := c.client.request(kind, merge(nil, fields))
	if err != nil {
		return nil, err
	}
	return reply.decode()
}

// Variable returns the value of a variable. Use IsNotFound to detect a missing one.
func (c *Context) Variable(key string) (string, error) {
	reply, err := Send(c, messages.GetVariable{Key: key})
	if reply.Value == nil {
		return "", err
	}
	return *reply.Value, err
}

// VariableJSON decodes a variable that contains JSON. Use IsNotFound to detect a missing one.
//
// In a value of type any, a number is a float64, unless that would round an integer, which is then an int64 or uint64.
func (c *Context) VariableJSON(key string, into any) error {
	text, err := c.Variable(key)
	if err != nil {
		return err
	}
	if err := unmarshalJSON(text, into); err != nil {
		return fmt.Errorf("cannot read the variable %q: %w", key, err)
	}
	return nil
}

// MaskSecret masks a value in the rest of the task log.
func (c *Context) MaskSecret(value string) error {
	_, err := Send(c, messages.MaskSecret{Value: value})
	return err
}

// SetVariable writes a variable.
func (c *Context) SetVariable(key, value string) error {
	_, err := Send(c, messages.PutVariable{Key: key, Value: &value})
	return err
}

// DeleteVariable removes a variable.
func (c *Context) DeleteVariable(key string) error {
	_, err := Send(c, messages.DeleteVariable{Key: key})
	return err
}

// SetMapIndexLabel sets the label of this mapped task instance in the Airflow UI.
func (c *Context) SetMapIndexLabel(label string) error {
	c.label = label
	_, err := Send(c, messages.SetRenderedMapIndex{})
	return err
}

// SetRunNote sets the note of this Dag run, or removes it if note is empty. It requires Airflow 3.4 or later.
func (c *Context) SetRunNote(note string) error {
	_, err := Send(c, messages.UpdateDagRunNote{TIID: c.id, Note: &note})
	return err
}

// Connection is an Airflow connection. Fields that are not set are nil.
type Connection struct {
	ID, Type                             string
	Host, Login, Password, Schema, Extra *string
	Port                                 *int64
}

// URL returns the connection as type://login:password@host:port/schema, without its extra.
// Underscores in the type become dashes, as in Airflow. If the host includes a scheme, it replaces the type.
func (c *Connection) URL() *url.URL {
	address := &url.URL{Scheme: strings.ReplaceAll(c.Type, "_", "-")}
	if c.Host != nil {
		address.Host = *c.Host
		if parsed, err := url.Parse(*c.Host); err == nil && strings.Contains(*c.Host, "://") {
			address = parsed
		} else if ip, err := netip.ParseAddr(*c.Host); err == nil && ip.Is6() {
			address.Host = "[" + *c.Host + "]"
		}
	}
	if c.Port != nil {
		address.Host = net.JoinHostPort(address.Hostname(), fmt.Sprint(*c.Port))
	}
	if login := cmp.Or(c.Login, new(string)); c.Password != nil {
		address.User = url.UserPassword(*login, *c.Password)
	} else if *login != "" {
		address.User = url.User(*login)
	}
	if c.Schema != nil && *c.Schema != "" {
		address.Path = strings.TrimSuffix(address.Path, "/") + "/" + *c.Schema
	}
	return address
}

// ExtraInto decodes the JSON in the extra field. It leaves the variable unchanged if the field is empty.
// Numbers are decoded as by [Context.VariableJSON].
func (c *Connection) ExtraInto(into any) error {
	if c.Extra == nil || *c.Extra == "" {
		return nil
	}
	if err := unmarshalJSON(*c.Extra, into); err != nil {
		return fmt.Errorf("cannot read the extra of connection %q: %w", c.ID, err)
	}
	return nil
}

// Connection returns a connection. Use IsNotFound to detect a missing one.
func (c *Context) Connection(id string) (*Connection, error) {
	reply, err := Send(c, messages.GetConnection{ConnID: id})
	if err != nil {
		return nil, err
	}
	return &Connection{ID: id, Type: reply.ConnType, Host: reply.Host, Login: reply.Login, Password: reply.Password,
		Schema: reply.Schema, Extra: reply.Extra, Port: reply.Port}, nil
}
