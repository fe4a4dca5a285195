/**
 * The file in which a bundle records that it comes from a service file, and from which commit (SPEC U33). The files of a bundle
 * are sorted by name, so this name puts the record into the first piece.
 */
export const RECORD_FILE = '+release.json'
