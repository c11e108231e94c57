module example.com/lookup

go 1.27.0
