package airflowhandoff

import (
	"errors"
	"fmt"
	"time"

	"airflowhandoff/internal/codec"
)

// paramsKey is the virtual XCom through which Handoff provides the params of a Python Dag.
const paramsKey = "handoff_params"

var (
	errNoParam    = errors.New("the Dag has no such param")
	errNoDefaults = errors.New("it is not in the run's conf, and its default is unavailable without Handoff on the API server")
)

// Param decodes a param: the value that the run was triggered with, or the default.
//
// A stub task gets the defaults from Handoff's API server plugin. Without it, only the run's conf is known.
func (c *Context) Param(name string, into any) error {
	value, err := c.readParam(name, into)
	if err == nil {
		err = convert(value, into, codec.Param)
	}
	if err != nil {
		return fmt.Errorf("cannot read the param %q: %w", name, err)
	}
	return nil
}

func (c *Context) readParam(name string, into any) (any, error) {
	confValue, inConf := c.tiContext.DagRun.Conf[name]
	if c.dag != nil {
		value, declared := c.dag.defaults[name]
		if !declared {
			return nil, errNoParam
		}
		// A null overrides the default only if the variable can hold it.
		if confValue != nil || inConf && convert(nil, into, codec.Floats) == nil {
			return codec.FromText(value, confValue)
		}
		return value, nil
	}
	unmapped := int64(-1)
	xcom, found, err := Pull[struct{ Params map[string]codec.Raw }](c, c.TaskID,
		XComQuery{Key: paramsKey, MapIndex: &unmapped})
	switch value, declared := xcom.Params[name]; {
	case err != nil || declared:
		return value, err
	case found:
		return nil, errNoParam
	case inConf:
		return confValue, nil
	}
	return nil, errNoDefaults
}

// Conf decodes the configuration that the run was triggered with into a struct or map.
func (c *Context) Conf(into any) error {
	if err := convert(c.tiContext.DagRun.Conf, into, codec.Exact); err != nil {
		return fmt.Errorf("cannot read the run's conf: %w", err)
	}
	return nil
}

// LogicalDate returns the run's logical date. ok is false if it has none.
func (c *Context) LogicalDate() (date time.Time, ok bool) {
	if date := c.tiContext.DagRun.LogicalDate; date != nil {
		return *date, true
	}
	return date, false
}

// DataInterval returns the run's data interval. ok is false if it has none.
func (c *Context) DataInterval() (start, end time.Time, ok bool) {
	if run := c.tiContext.DagRun; run.DataIntervalStart != nil && run.DataIntervalEnd != nil {
		return *run.DataIntervalStart, *run.DataIntervalEnd, true
	}
	return start, end, false
}

// RunAfter returns the earliest time at which the run could start. Every run has one.
func (c *Context) RunAfter() time.Time { return c.tiContext.DagRun.RunAfter }
