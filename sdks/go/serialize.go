package airflowhandoff

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// parsed returns the DagFileParsingResult for the Dag processor.
func (t *Tasks) parsed(file, relative string) object {
	queue := os.Getenv("AIRFLOW_HANDOFF_QUEUE") // the coordinator passes the queue that is routed to it
	if queue == "" {
		queue = "go"
	}
	problems, invalid := t.validate()
	dags := []any{}
	for _, dag := range t.dags {
		if !invalid[dag.id] {
			dags = append(dags, object{"data": dag.serialized(file, relative, queue), "location": dag.location,
				"approvals": dag.approvals})
		}
	}
	result := object{"fileloc": file, "serialized_dags": dags}
	if problems != "" {
		result["import_errors"] = object{relative: problems}
	}
	return result
}

// validate returns the errors of all Dags, one per line, and the IDs of the invalid Dags.
func (t *Tasks) validate() (string, map[string]bool) {
	lines, invalid := []string{}, map[string]bool{}
	for _, dag := range t.dags {
		dag.check()
		for _, problem := range dag.problems {
			lines, invalid[dag.id] = append(lines, problem+" (Dag "+dag.id+")"), true
		}
	}
	return strings.Join(lines, "\n"), invalid
}

func relativeTo(bundle, file string) string {
	if relative, err := filepath.Rel(bundle, file); err == nil {
		return relative
	}
	return file
}

func (d *Dag) serialized(file, relative, queue string) object {
	tasks := []any{}
	for _, task := range d.tasks {
		tasks = append(tasks, object{"__type": "operator", "__var": task.serialized(queue)})
	}
	return object{"__version": 3, "dag": merged(d.options, object{
		"dag_id": d.id, "fileloc": file, "relative_fileloc": relative, "timezone": d.timezone, "timetable": d.schedule,
		"params": d.params, "tasks": tasks, "task_group": d.group(""), "edge_info": object{},
		"dag_dependencies": d.dependencies()})}
}

func (d *DagTask) serialized(queue string) object {
	options := merged(object{"queue": queue}, d.options)
	for name, assets := range map[string][]string{"inlets": d.inlets, "outlets": d.outlets} {
		listed := []any{}
		for _, asset := range assets {
			listed = append(listed, storedAsset(asset))
		}
		if len(listed) > 0 {
			options[name] = listed
		}
	}
	downstream := d.dag.downstream(d.id)
	slices.Sort(downstream)
	body := storedTask(d.id, "GoTask", downstream)
	if d.approves {
		body["_handoff_approval"] = true // for the guards of Handoff's plugin
	}
	if d.bindings != nil {
		body["_arg_bindings"] = d.bindings
	}
	if options["wait_for_downstream"] == true { // as in BaseOperator
		options["depends_on_past"] = true
	}
	if d.expanded == nil {
		return merged(body, options)
	}
	lists := object{}
	for _, each := range d.expanded {
		lists[each.name] = each.items
	}
	partial := object{}
	for name, value := range options { // partial_kwargs uses the names and types of the operator's arguments
		switch name {
		case "execution_timeout", "retry_delay", "max_retry_delay":
			value = object{"__type": "timedelta", "__var": value}
		}
		partial[strings.TrimPrefix(name, "_")] = value
	}
	return merged(body, storedMapped(encoded(lists), partial))
}

// parentGroup returns the innermost group that contains a task or group, or "" for the root.
func (d *Dag) parentGroup(id string) (parent string) {
	for _, group := range d.groups {
		if strings.HasPrefix(id, group+".") && len(group) > len(parent) {
			parent = group
		}
	}
	return parent
}

func (d *Dag) group(id string) object {
	inside := func(other string) bool { return d.parentGroup(other) == id }
	children := object{}
	for _, task := range d.tasks {
		if inside(task.id) {
			children[task.id] = []any{"operator", task.id}
		}
	}
	for _, other := range d.groups {
		if inside(other) {
			children[other] = []any{"taskgroup", d.group(other)}
		}
	}
	var name any
	if id != "" {
		name = strings.TrimPrefix(id, d.parentGroup(id)+".") // Airflow adds the prefix again
	}
	return storedGroup(name, children)
}

// dependencies returns the edges of Airflow's asset graph.
func (d *Dag) dependencies() []any {
	found := []any{}
	edge := func(source, target, name string) {
		key := fmt.Sprintf(`{"name": %q, "uri": %q}`, name, name)
		found = append(found, storedDependency(source, target, name, key))
	}
	for _, asset := range d.assets {
		edge("asset", d.id, asset)
	}
	for _, task := range d.tasks {
		for _, asset := range task.outlets {
			edge(d.id, "asset", asset)
		}
	}
	return found
}

func merged(into, more object) object {
	found := object{}
	for _, each := range []object{into, more} {
		for name, value := range each {
			found[name] = value
		}
	}
	return found
}

// encoded converts a value to Airflow's Dag serialization format, in which every map is tagged with its type.
func encoded(value any) any {
	switch value := value.(type) {
	case *DagTask:
		return storedResult(value.id)
	case object:
		inner := object{}
		for name, item := range value {
			inner[name] = encoded(item)
		}
		return object{"__type": "dict", "__var": inner}
	case []any:
		items := []any{}
		for _, item := range value {
			items = append(items, encoded(item))
		}
		return items
	}
	return value
}
