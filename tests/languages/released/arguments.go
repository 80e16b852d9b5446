package main

import handoff "airflowhandoff"

type given struct {
	Anything any
	Order    order
	Limit    int
}

func init() {
	tasks.Task("d", "bind", handoff.WithArguments(func(_ *handoff.Context, args given) (any, error) {
		return map[string]string{"anything": describe(args.Anything), "order": describe(args.Order),
			"limit": describe(args.Limit)}, nil
	}, given{Limit: 5}))
}
