/** Quotes words so that a POSIX shell reads them unchanged. */

export const quoted = (word: string): string =>
  /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", String.raw`'\''`)}'`

export const quoteWords = (words: readonly string[]): string => words.map(quoted).join(' ')
