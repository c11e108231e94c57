# Prints the causes in the log of a failed step, one a line, or else the end of the log.

function add(text, following) {
    causes[++count] = text
    wanted = following
}

function show(text) {
    gsub(/[ \t|]+/, " ", text)
    print substr(text, 1, count > 1 ? 280 : 800)
}

NF == 0 || /^note: run with/ { next }
{ last[++lines % 3] = $0 }

# Rust's tests. The output of a failed test follows its name; one that is slow counts only if it never ends.
/^test .* has been running for over/ { hanging[$2] = 1; next }
/^test .* \.\.\. / { delete hanging[$2]; if ($NF == "FAILED") unexplained[$2] = 1; next }
/^---- .* stdout ----$/ { test = $2; wanted = 0; next }
/^(failures|stack backtrace):$/ { wanted = 0; next }
/panicked at/ && test != "" { add(test " " $NF, 3); delete unexplained[test]; test = ""; next }
/^error: (test failed|could not compile|[0-9]+ targets? failed)/ { wanted = 0; next }

# Compilers and linters, conformance and upgrade, drills, the manual, pictures, and Python's tests and exceptions.
/^error(\[.*\])?: |: error: |^Diff in / { add($0, 1); next }
/^(DIFF|STALE|CONSUL) / { sub(/ \[[^]]*\] /, " "); add($0, 2); next }
/^(FAILED [^(]|cannot draw )/ { add($0, 3); next }
/^\| `.*\| (FAILED|HARMFUL|MISSED)/ || /^(FAIL|ERROR): / { add($0, 0); next }
/^  File ".*", line / { place = $2 $4; sub(/.*\//, "", place); next }
/^[A-Za-z_.]*(Error|Exception|Expired)(:|$)/ && place != "" { add(place " " $0, 1); place = ""; next }

wanted > 0 { causes[count] = causes[count] " " $0; wanted-- }

END {
    for (name in unexplained) add(name " failed", 0)
    for (name in hanging) add(name " did not end", 0)
    if (count > 1) printf "%d causes: ", count
    for (at = 1; at <= count; at++) show(causes[at])
    if (count == 0) show(last[(lines + 1) % 3] " " last[(lines + 2) % 3] " " last[lines % 3])
}
