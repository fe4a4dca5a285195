/**
 * The signed documents that order a run of `migrateOnce`, which migrates a database that all hosts share (SPEC L40). A release orders
 * its run with a marker, so a peer knows of the run without the bundle.
 * An operator orders a further run, or the end of one, with a directive.
 */

const RUN_ID_LENGTH = 16

/** A run is identified by the entry or the directive that has ordered it. */
export const runIdOf = ({ hash }: { readonly hash: string }): string => hash.slice(0, RUN_ID_LENGTH)
