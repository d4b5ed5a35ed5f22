"""The playground: a page of the site on which a visitor edits and runs a listing."""
