# The pages are CommonMark. This rewrites the few forms that the generator's parser, Python-Markdown, reads differently.

# A fence names only its language. The other words are for the tests of the manual.
/^ *```/ {
  fenced = !fenced
  match($0, /^ *```[a-z]*/)
  $0 = substr($0, 1, RLENGTH)
}

# A list item needs a blank line after a paragraph, and its further lines need four spaces.
!fenced && match($0, /^(-|[0-9]+\.) /) {
  if (!tight) print ""
  indent = RLENGTH
  tight = 1
  print
  next
}

/^$/ { tight = 0 }
/^[^ ]/ { indent = 0 }
/^ / && indent { $0 = substr("    ", indent + 1) $0 }
{ print }
