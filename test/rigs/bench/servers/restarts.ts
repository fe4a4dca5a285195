/**
 * Helpers for the server benchmarks. They set up a site, restart servers by hand, create data of a given size, and evaluate
 * what a client saw during a restart.
 */
import { execFileSync } from 'node:child_process'
import { existsSync, linkSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Member, Site } from '../../../examples/servers/site.ts'
import type { System } from '../../../examples/servers/systems.ts'
import type { Write } from '../../../examples/servers/writer.ts'

export interface Size {
  rounds: number
  /** The size of each server's data. */
  gb: number
}

export async function withSite<Result>(system: System, use: (site: Site) => Promise<Result>): Promise<Result> {
  const site = await Site.create(system)
  if (site === undefined) throw new Error('this benchmark needs root, bubblewrap, and the programs of scripts/servers')
  try {
    return await use(site)
  } finally {
    await site.close()
  }
}

/**
 * Starts a server from a shell loop on its host. The loop starts the next server as soon as the previous server exits, so the
 * baseline does not include the cost of entering a namespace.
 */
export function startInLoop(site: Site, member: Member, line: string): void {
  writeFileSync(join(member.home, 'next'), line)
  const server = `echo $$ > pid; line=$(cat next); rm next; eval "exec $line"`
  writeFileSync(join(member.home, 'loop'), `while [ -e next ]; do sh -c '${server}'; done\n`)
  site.startByHand(member, 'sh loop')
}

/** Stops a server that `startInLoop` started, and resolves when its successor has been started. */
export async function restartInLoop(site: Site, { home }: Member, line: string): Promise<void> {
  writeFileSync(join(home, 'next'), line)
  process.kill(Number(readFileSync(join(home, 'pid'), 'utf8')), site.system.stopSignal)
  await site.until('the next server is started', () => !existsSync(join(home, 'next')))
}

/** Adds files of 1 GB to a server's directory. Their blocks are allocated but not written, and all servers of a site share them. */
export function addBallast(site: Site, directory: string, gb: number): void {
  mkdirSync(join(directory, 'ballast'))
  for (let number = 0; number < gb; number++) {
    const file = join(site.directory, `ballast-${number}`)
    if (!existsSync(file)) execFileSync('fallocate', ['--length', '1GB', file])
    linkSync(file, join(directory, 'ballast', String(number)))
  }
}

/** Returns the data directory of a server that has never been migrated. */
export const directoryOf = ({ system }: Site, { data }: Member): string =>
  join(data, 'objects', system.name, '1/files/object')

/** Returns when the first member was told to stop, and when the last server became ready, as `Date.now` values. */
export function rollOutTimes(site: Site, since: number): { stoppedAt: number; readyAt: number } {
  const lines = site.members.flatMap((member) => site.log(member)).filter(({ time }) => time >= since)
  const stops = lines.filter(({ command }) => command === 'drain').map(({ time }) => time)
  const firstReady = (member: Member): number => {
    const own = site.log(member).filter(({ time }) => time >= since)
    const after = own.slice(own.findIndex(({ command }) => command === 'serve'))
    return after.find(({ msg }) => msg === 'the server is ready')!.time
  }
  return { stoppedAt: Math.min(...stops), readyAt: Math.max(...site.members.map(firstReady)) }
}

/** Returns the longest gap between two writes that a member acknowledged, in milliseconds. */
export function downtimeOf(writes: readonly Write[], member: Member): number {
  const own = writes.filter(({ address, failure }) => address === member.address && failure === null)
  const times = own.map(({ overAt }) => overAt).toSorted((a, b) => a - b)
  return Math.max(...times.slice(1).map((time, at) => time - times[at]!))
}

export const failedOf = (writes: readonly Write[]): number => writes.filter(({ failure }) => failure !== null).length
