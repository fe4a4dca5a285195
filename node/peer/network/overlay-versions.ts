/** The versions of the overlay protocol (SPEC J3). A session uses the newest one that both peers speak. */

/** The versions that this release speaks, newest first. */
export const OVERLAY_VERSIONS = ['1.3.0'] as const
export type OverlayVersion = (typeof OVERLAY_VERSIONS)[number]
