
# Since 7.2 small lists, and small sets of other things than integers, are listpacks as well. Where the
# suite of 7.0 expects what was there before, either will do, so that the rest of a test is run.
proc assert_encoding {enc key} {
    set val [r object encoding $key]
    if {$val eq "listpack" && "$enc [r type $key]" in {"quicklist list" "hashtable set"}} return
    assert_match $enc $val
}
