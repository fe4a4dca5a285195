/**
 * Marks a transform function that leaves the object's state unchanged, and only moves the state of skipped future simulation
 * objects to their past counterparts (SPEC U14). A host that recognizes the mark does this itself, which is as fast as an
 * upgrade without a transform function. Other hosts run the function.
 */
export const KEEPS_STATE = Symbol.for('upstart-peer.keeps-state')
