"""Live streaming: a video that its viewers relay over a mesh or over trees."""
