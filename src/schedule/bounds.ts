/** The bounds of the values in a schedule. */

/** The depth and the width of conditions are limited, so that a schedule is cheap to parse and to evaluate. */
export const MAX_CONDITION_DEPTH = 8
export const MAX_CONDITIONS = 64
export const MAX_CONSTRAINTS = 8
/** The maximum number of sets of other peers that one schedule may depend on. Each set takes up room in every peer's view. */
export const MAX_PANELS = 16
/** Fractions are stored as whole millionths, because canonical JSON allows only integers. */
export const MILLION = 1_000_000
/** The maximum delay, which is one year. */
export const MAX_DELAY_MS = 366 * 24 * 3600 * 1000
export const MAX_MINIMUM_CALLS = 1_000_000_000
