/** Where the files of this package are: its programs, its deployment files, and in a clone its lock file. */
import { extname, resolve } from 'node:path'

/** A clone runs the sources. An installed package runs the build, which is one directory deeper. */
export const IS_CLONE = extname(import.meta.filename) === '.ts'
export const PACKAGE_DIRECTORY = resolve(import.meta.dirname, IS_CLONE ? '../..' : '../../..')
