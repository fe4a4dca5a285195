/**
 * Marks a transform function that leaves the object's state unchanged (SPEC U14). Such a function only moves the state of
 * skipped future simulation objects to the corresponding past simulation objects. A host that recognizes the mark moves the
 * state itself, which is as fast as an upgrade without a transform function. Other hosts run the function.
 */
export const KEEPS_STATE = Symbol.for('upstart-peer.keeps-state')
