module airflowhandoff

go 1.27

require github.com/tinylib/msgp v1.6.5

require github.com/philhofer/fwd v1.2.1 // indirect
