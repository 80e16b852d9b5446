package airflowhandoff

import (
	"time"

	"airflowhandoff/internal/codec"
)

// ApprovalPolicy describes an approval that Handoff's ApprovalOperator runs. The fields are the operator's arguments,
// and zero values select its defaults. Airflow shows an invalid policy as an import error.
type ApprovalPolicy struct {
	Subject            string                    `json:"subject"`        // a Jinja template
	Body               string                    `json:"body,omitempty"` // a Jinja template for Markdown
	AssignedUsers      []string                  `json:"assigned_users,omitempty"`
	RequiredApprovals  int                       `json:"required_approvals,omitempty"`
	RequiredRejections int                       `json:"required_rejections,omitempty"`
	DenySelfApproval   bool                      `json:"-"` // excludes the user who triggered the run
	SignedLinks        bool                      `json:"signed_links,omitempty"`
	Params             map[string]map[string]any `json:"params,omitempty"` // form fields as JSON schemas with a "default"
	Notifiers          []Notifier                `json:"notifiers,omitempty"`
	ResponseTimeout    time.Duration             `json:"-"`
	RemindAfter        time.Duration             `json:"-"`
	RemindEvery        time.Duration             `json:"-"`
	Escalation         []EscalationStep          `json:"-"`
	Options            map[string]any            `json:"-"` // any other argument, such as "on_timeout"
}

// Notifier has a "type" (email, slack, webhook or apprise) and the arguments of that notifier.
type Notifier map[string]any

// EscalationStep adds approvers to a request that is still pending some time after it was created.
type EscalationStep struct {
	After     time.Duration `json:"-"`
	Users     []string      `json:"users,omitempty"`
	Notifiers []Notifier    `json:"notifiers,omitempty"`
	Exclusive bool          `json:"exclusive,omitempty"` // the previous assignees can no longer answer
}

// ApprovalWith adds an approval task with a policy. It requires Handoff's ExecutableCoordinator.
func (d *Dag) ApprovalWith(id string, policy ApprovalPolicy) *DagTask {
	arguments, err := policy.arguments()
	if err != nil {
		d.addProblem("invalid approval policy for " + id + ": " + err.Error())
	}
	d.approvals[id] = arguments
	return d.Task(id, func(*Context) (any, error) {
		return nil, Fail("An approval policy requires Handoff's ExecutableCoordinator and an up-to-date bundle manifest.")
	})
}

// ApproveValue adds an approval that shows the result of a task, and returns exactly that value once it is
// approved. Pass the approval as an argument to the tasks that use the value.
func (d *Dag) ApproveValue(id string, value *DagTask, policy ApprovalPolicy) *DagTask {
	policy.Options = merge(policy.Options, object{"value_of": value.id})
	return d.ApprovalWith(id, policy).After(value)
}

func (p ApprovalPolicy) arguments() (arguments object, err error) {
	if err := convert(p, &arguments, codec.Verbatim); err != nil {
		return nil, err
	}
	if p.AssignedUsers != nil { // an empty list must not turn into "any user"
		arguments["assigned_users"] = p.AssignedUsers
	}
	for name, schema := range p.Params {
		initial, hasDefault := schema["default"]
		if plain, err := codec.NormalizeLiteral(initial); hasDefault && err == nil { // convert has reported any error
			text, fullSchema := describeField(plain, schema)
			arguments["params"].(object)[name] = merge(fullSchema, object{"default": text})
		}
	}
	if p.DenySelfApproval {
		arguments["allow_self_approval"] = false
	}
	for name, value := range merge(object{"response_timeout": p.ResponseTimeout, "remind_after": p.RemindAfter,
		"remind_every": p.RemindEvery}, p.Options) {
		if duration, ok := value.(time.Duration); !ok {
			arguments[name] = value
		} else if duration != 0 {
			arguments[name] = duration.Seconds()
		}
	}
	type step struct {
		EscalationStep
		Seconds float64 `json:"after"`
	}
	var steps []step
	for _, escalation := range p.Escalation {
		steps = append(steps, step{escalation, escalation.After.Seconds()})
		arguments["escalation"] = steps
	}
	return arguments, convert(arguments, &arguments, codec.Verbatim)
}
