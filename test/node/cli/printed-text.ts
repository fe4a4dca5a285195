/** Compares text that a command has laid out over several lines with the same text on one line. */

const flatten = (text: string): string => text.replace(/[;\s]+/g, ' ')

/** A remedy has a line for each step, where its `fix` string has a semicolon. */
export const isPrinted = (text: string, output: string): boolean => flatten(output).includes(flatten(text))
