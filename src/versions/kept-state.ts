/**
 * Marks a transform function that leaves the state of the object as it is, and only gives the state of skipped future SOs to their past
 * SOs (SPEC U14). A host that knows the mark does that itself, as fast as an upgrade without a transform function. Other hosts run it.
 */
export const KEEPS_STATE = Symbol.for('upstart-peer.keeps-state')
