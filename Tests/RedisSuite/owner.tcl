
# Tests/RedisSuite/run.py appends this to the tests' client when they run in a strong database.
#
# The tests know one server, but their commands run on the owner. So this gives the owner the settings that a test
# changes, adds the owner's statistics to INFO, and reads the slow log on the node that ran the commands.

namespace eval owner {
    # The adapter reads the same pattern, for the settings in a test's configuration file.
    variable settings $::env(A2_REDIS_OWNER_SETTINGS)
    variable clients
    # By port: the owner has run a command since the last SLOWLOG RESET.
    variable hasRun
}

proc owner::call {port args} {
    variable clients
    set file [open owner-$port]
    set ownerPort [read $file]
    close $file
    if {![info exists clients($ownerPort)]} { set clients($ownerPort) [redis 127.0.0.1 $ownerPort] }
    $clients($ownerPort) {*}$args
}

# Adds the counters of two lines such as "calls=1,usec=5", or two numbers.
proc owner::sum {one other} {
    join [lmap left [split $one ,] right [split $other ,] {
        regexp {^(.*?)([0-9.]+)$} $left -> name number
        string cat $name [expr {$number + [lindex [split $right =] end]}]
    }] ,
}

proc owner::mergeInfo {own others} {
    # A test derives maxmemory from this, and the node that it knows may not have applied its writes yet.
    if {[regexp {\nused_memory:(\d+)} $own -> here] && [regexp {\nused_memory:(\d+)} $others -> there]} {
        regsub {\nused_memory:\d+} $own "\nused_memory:[expr {max($here, $there)}]" own
    }
    foreach line [split $others "\r\n"] {
        set pattern {^((?:cmdstat|errorstat|latency_percentiles_usec)_[^:]+|total_error_replies):(.*)}
        # The calls of this file are not the test's.
        if {![regexp $pattern $line -> name value] || [regexp {_(config|info|slowlog)\M} $name]} continue
        set start [string first "\n$name:" $own]
        if {$start < 0} {
            append own "$line\r\n"
        } elseif {![string match latency* $name]} {
            incr start [string length "\n$name:"]
            set end [expr {[string first "\r" $own $start] - 1}]
            set own [string replace $own $start $end [sum [string range $own $start $end] $value]]
        }
    }
    return $own
}

proc owner::adjust {port command argv reply} {
    variable settings
    variable hasRun
    switch -glob -- "$command [string tolower [lindex $argv 0]]" {
        "config set" {
            foreach {name value} [lrange $argv 1 end] {
                if {[regexp -nocase $settings $name]} { call $port config set $name $value }
            }
        }
        "config resetstat" { call $port config resetstat }
        "info *" { return [mergeInfo $reply [call $port info {*}$argv]] }
        "slowlog reset" {
            set hasRun($port) 0
            call $port slowlog reset
        }
        "slowlog get" - "slowlog len" {
            if {[info exists hasRun($port)] && $hasRun($port)} { return [call $port slowlog {*}$argv] }
        }
    }
    return $reply
}

rename ::redis::__dispatch__ ::redis::dispatchToNode

proc ::redis::__dispatch__ {id method args} {
    set port [lindex $::redis::addr($id) 1]
    set isPlain [expr {!$::redis::deferred($id) && !$::redis::readraw($id) && $::redis::blocking($id)}]
    set reply [::redis::dispatchToNode $id $method {*}$args]
    set command [string tolower $method]
    if {$command ni {config info slowlog}} {
        if {$command ni {ping client acl debug select}} { set ::owner::hasRun($port) 1 }
        return $reply
    }
    if {!$isPlain || $reply eq "QUEUED" || ![file exists owner-$port]} { return $reply }
    # The tests of ACLs lock the default user out of both nodes.
    try { owner::adjust $port $command $args $reply } on error message {
        if {![regexp {^(NOAUTH|NOPERM|I/O error)} $message]} { error $message }
        return $reply
    }
}
