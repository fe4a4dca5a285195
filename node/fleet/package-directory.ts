/** Locates the root directory of this package, which contains its programs, its deployment files and, in a Git clone, its lock file. */
import { extname, resolve } from 'node:path'

/** A Git clone runs the TypeScript sources. An installed package runs the build output, which is one directory deeper. */
export const IS_CLONE = extname(import.meta.filename) === '.ts'
export const PACKAGE_DIRECTORY = resolve(import.meta.dirname, IS_CLONE ? '../..' : '../../..')
