# Prints `make help`. A target's description follows `##`, and a line `##@ Title` names the group of the targets below it.
# The targets in the variable `daily` come first, in that order.

BEGIN { FS = ":.*## " }

/^##@ / {
    group = substr($0, 5)
    if (!(group in rows)) {
        groups[++group_count] = group
        rows[group] = ""
    }
}

/^[a-z-]+:.*## / {
    row[$1] = sprintf("  make %-18s %s\n", $1, $2)
    if (!index(" " daily " ", " " $1 " ")) rows[group] = rows[group] row[$1]
}

END {
    print "Daily work"
    daily_count = split(daily, names, " ")
    for (i = 1; i <= daily_count; i++) printf "%s", row[names[i]]
    for (i = 1; i <= group_count; i++) {
        if (rows[groups[i]] != "") printf "\n%s\n%s", groups[i], rows[groups[i]]
    }
}
