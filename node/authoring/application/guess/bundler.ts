/** Decides where the gems of a Ruby project come from. */
import { globSync } from 'node:fs'
import { basename } from 'node:path'
import type { Project } from './project.ts'

/** Debian's packages and Ruby itself keep their gems here. Unlike those of `gem install`, they are visible in the sandbox. */
const SYSTEM_GEMS = [
  '/usr/{share,lib/*}/rubygems-integration/*/specifications/*.gemspec',
  '/usr/{lib,lib/*}/ruby/gems/*/specifications/**/*.gemspec'
]
const VENDORED = 'vendor/bundle'

export interface Gems {
  /** Bundler's settings, which the build and the hosts must share. */
  variables: Record<string, string>
  /** The commands of the build. */
  install: string[]
  include: string[]
  notes: string[]
}

export const hasGem = (project: Project, name: string): boolean =>
  new RegExp(String.raw`^\s*gem[ (]+['"]${name}['"]`, 'm').test(project.read('Gemfile'))

/** Returns the version of each gem in Gemfile.lock, without its platform. */
export function readLockedGems(project: Project): Map<string, string> {
  const lines = project.read('Gemfile.lock').matchAll(/^ {4}([\w.-]+) \(([\w.]+)[\w-]*\)$/gm)
  return new Map([...lines].map(([, name, version]) => [name!, version!]))
}

function usesSystemGems(project: Project, patterns: readonly string[]): boolean {
  const installed = new Set(globSync([...patterns]).map((path) => basename(path, '.gemspec')))
  const locked = [...readLockedGems(project)]
  return locked.length > 0 && locked.every(([name, version]) => installed.has(`${name}-${version}`))
}

/** @param systemGems glob patterns for the specifications of the gems that this machine has from its distribution */
export function planGems(project: Project, systemGems: readonly string[] = SYSTEM_GEMS): Gems {
  const groups = { BUNDLE_WITHOUT: 'development:test' }
  if (usesSystemGems(project, systemGems)) {
    const note =
      'every gem in Gemfile.lock is a system package of this machine, so none is shipped. Install the same packages on the hosts'
    return { variables: groups, install: [], include: [], notes: [note] }
  }
  const isLocked = project.has('Gemfile.lock')
  return {
    variables: { ...groups, BUNDLE_PATH: VENDORED, ...(isLocked && { BUNDLE_FROZEN: 'true' }) },
    install: ['bundle install', 'bundle clean'],
    include: [VENDORED],
    notes: ['the hosts need the same version of Ruby as this machine, in /usr/bin or /usr/local/bin']
  }
}
