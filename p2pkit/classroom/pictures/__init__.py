"""Pictures for lectures: diagrams of a mechanism, rings, packets and NATs."""
