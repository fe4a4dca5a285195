/** The versions of the overlay protocol (SPEC J3). A session uses the newest one that both peers speak. */

/** The versions that this release speaks, newest first. */
export const OVERLAY_VERSIONS = ['1.4.0'] as const

/** The versions that only releases before 0.12.0 depend on. This release accepts their wires only to learn that a peer is too old. */
export const RETIRED_VERSIONS = ['1.3.0', '1.2.0', '1.1.0'] as const
