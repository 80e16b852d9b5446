module airflowhandoff

go 1.22

require github.com/tinylib/msgp v1.4.0

require github.com/philhofer/fwd v1.2.0 // indirect
