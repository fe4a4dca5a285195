/**
 * Says where the archive of a release has the files that are committed below `data` (SPEC Y30). They are not at their own paths,
 * so that no installation takes them for code. This is a released format.
 */

export const INITIAL_DIRECTORY = '.upstart-initial/files'

/**
 * A JSON array of the paths that a host counts as received if it has no record of its own, because release 0.5.0 packed the
 * version that it runs. If the file is missing, such a host counts all paths as received.
 */
export const PRESUMED_FILE = '.upstart-initial/presumed.json'

/** Returns the path in the archive of a file that belongs at `path` in the application's directory. */
export const initialPath = (path: string): string => `${INITIAL_DIRECTORY}/${path}`
