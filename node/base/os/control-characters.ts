/** Escapes control characters, so that text from hosted code or other peers cannot manipulate the terminal or disguise other text. */

/** Matches control characters other than newline and tab, as well as Unicode line separators and bidirectional overrides. */
export const CONTROLLING = /(?![\n\t])[\p{Cc}\u2028-\u202e\u2066-\u2069]/gu

/** Replaces control characters with JSON escapes, so that JSON input remains valid and keeps its meaning. */
export const escaped = (text: string): string =>
  text.replace(CONTROLLING, (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, '0')}`)
