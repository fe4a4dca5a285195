/**
 * Removes the declaration files from the build that no entry point of the package refers to. The compiler writes one for each
 * module that an entry point imports, although most of those modules contribute no public type.
 */
import { execFileSync } from 'node:child_process'
import { globSync, readFileSync, rmSync } from 'node:fs'
import { join, resolve } from 'node:path'

process.chdir(join(import.meta.dirname, '..'))

const { exports } = JSON.parse(readFileSync('package.json', 'utf8')) as { exports: Record<string, { types: string }> }
const entries = Object.values(exports).map(({ types }) => types)
const options = ['--ignoreConfig', '--listFilesOnly', '--module', 'nodenext']
const listing = execFileSync('node_modules/.bin/tsc', [...options, ...entries], { encoding: 'utf8' })
const needed = new Set(listing.split('\n').map((path) => resolve(path)))
for (const path of globSync('dist/**/*.d.ts')) if (!needed.has(resolve(path))) rmSync(path)
