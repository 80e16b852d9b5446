module benchmark

go 1.27

require (
	airflowhandoff v0.6.0
	github.com/vmihailenco/msgpack/v5 v5.4.1
)

require (
	github.com/philhofer/fwd v1.2.1 // indirect
	github.com/tinylib/msgp v1.6.5 // indirect
	github.com/vmihailenco/tagparser/v2 v2.0.0 // indirect
)

replace airflowhandoff => ../../../sdks/go
