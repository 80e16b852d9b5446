package airflowhandoff

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// buildParseResult returns the DagFileParsingResult for the Dag processor.
func (t *Tasks) buildParseResult(file, relative string) object {
	queue := os.Getenv("AIRFLOW_HANDOFF_QUEUE") // the coordinator passes the queue that is routed to it
	if queue == "" {
		queue = "go"
	}
	problems, invalid := t.validate()
	dags := []any{}
	for _, dag := range t.dags {
		if !invalid[dag.id] {
			dags = append(dags, object{"data": dag.serialize(file, relative, queue), "location": dag.location,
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
	lines := []string{}
	invalid := map[string]bool{}
	for _, dag := range t.dags {
		dag.check()
		for _, problem := range dag.problems {
			lines = append(lines, problem+" (Dag "+dag.id+")")
			invalid[dag.id] = true
		}
	}
	return strings.Join(lines, "\n"), invalid
}

func makeRelative(bundle, file string) string {
	if relative, err := filepath.Rel(bundle, file); err == nil {
		return relative
	}
	return file
}

func (d *Dag) serialize(file, relative, queue string) object {
	tasks := []any{}
	for _, task := range d.tasks {
		tasks = append(tasks, object{"__type": "operator", "__var": task.serialize(queue)})
	}
	return object{"__version": 3, "dag": merge(d.options, object{
		"dag_id": d.id, "fileloc": file, "relative_fileloc": relative, "timezone": d.timezone, "timetable": d.schedule,
		"params": d.params, "tasks": tasks, "task_group": d.serializeGroup(""), "edge_info": object{},
		"dag_dependencies": d.serializeDependencies()})}
}

func (d *DagTask) serialize(queue string) object {
	options := merge(object{"queue": queue}, d.options)
	for name, assets := range map[string][]string{"inlets": d.inlets, "outlets": d.outlets} {
		serializedAssets := []any{}
		for _, asset := range assets {
			serializedAssets = append(serializedAssets, assetFragment(asset))
		}
		if len(serializedAssets) > 0 {
			options[name] = serializedAssets
		}
	}
	downstream := d.dag.listDownstream(d.id)
	slices.Sort(downstream)
	body := taskFragment(d.id, "GoTask", downstream)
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
		return merge(body, options)
	}
	lists := object{}
	for _, argument := range d.expanded {
		lists[argument.name] = argument.items
	}
	partial := object{}
	for name, value := range options { // partial_kwargs uses the names and types of the operator's arguments
		switch name {
		case "execution_timeout", "retry_delay", "max_retry_delay":
			value = object{"__type": "timedelta", "__var": value}
		}
		partial[strings.TrimPrefix(name, "_")] = value
	}
	return merge(body, mappedTaskFragment(encodeDagValue(lists), partial))
}

// findParentGroup returns the innermost group that contains a task or group, or "" for the root.
func (d *Dag) findParentGroup(id string) (parent string) {
	for _, group := range d.groups {
		if strings.HasPrefix(id, group+".") && len(group) > len(parent) {
			parent = group
		}
	}
	return parent
}

func (d *Dag) serializeGroup(id string) object {
	isChild := func(groupID string) bool { return d.findParentGroup(groupID) == id }
	children := object{}
	for _, task := range d.tasks {
		if isChild(task.id) {
			children[task.id] = []any{"operator", task.id}
		}
	}
	for _, groupID := range d.groups {
		if isChild(groupID) {
			children[groupID] = []any{"taskgroup", d.serializeGroup(groupID)}
		}
	}
	var name any
	if id != "" {
		name = strings.TrimPrefix(id, d.findParentGroup(id)+".") // Airflow adds the prefix again
	}
	return taskGroupFragment(name, children)
}

// serializeDependencies returns the edges of Airflow's asset graph.
func (d *Dag) serializeDependencies() []any {
	edges := []any{}
	addEdge := func(source, target, name string) {
		key := fmt.Sprintf(`{"name": %q, "uri": %q}`, name, name)
		edges = append(edges, dependencyFragment(source, target, name, key))
	}
	for _, asset := range d.assets {
		addEdge("asset", d.id, asset)
	}
	for _, task := range d.tasks {
		for _, asset := range task.outlets {
			addEdge(d.id, "asset", asset)
		}
	}
	return edges
}

// merge returns a new map with the entries of base, overridden by those of overrides.
func merge(base, overrides object) object {
	result := make(object, len(base)+len(overrides))
	maps.Copy(result, base)
	maps.Copy(result, overrides)
	return result
}

// encodeDagValue converts a value to Airflow's Dag serialization format, in which every map is tagged with its type.
func encodeDagValue(value any) any {
	switch value := value.(type) {
	case *DagTask:
		return xcomReferenceFragment(value.id)
	case object:
		inner := object{}
		for name, item := range value {
			inner[name] = encodeDagValue(item)
		}
		return object{"__type": "dict", "__var": inner}
	case []any:
		items := []any{}
		for _, item := range value {
			items = append(items, encodeDagValue(item))
		}
		return items
	}
	return value
}
