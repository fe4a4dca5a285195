/** Parses the fenced blocks of a page into files, which are named by a comment on their first line, and commands with their output. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'

export interface Block {
  language: string
  /** The text after the language, such as `exits 1`. */
  info: string
  text: string
  /** The line of the page on which the block begins. */
  line: number
}

export function blocksOf(page: string): Block[] {
  const blocks: Block[] = []
  let open: { language: string; info: string; line: number; lines: string[] } | null = null
  for (const [at, line] of page.split('\n').entries()) {
    const fence = /^```(\w*) *(.*)$/.exec(line)
    if (open === null && fence !== null) open = { language: fence[1]!, info: fence[2]!, line: at + 1, lines: [] }
    else if (open !== null && line === '```') {
      blocks.push({ language: open.language, info: open.info, line: open.line, text: open.lines.join('\n') })
      open = null
    } else open?.lines.push(line)
  }
  if (open !== null) throw new Error(`line ${open.line}: the block does not end`)
  return blocks
}

/** Reads a page, given its path in the repository. */
export const readPage = (page: string): string => readFileSync(join(import.meta.dirname, '../..', page), 'utf8')

/** Returns the blocks between a second-level heading and the next one. */
export function blocksUnder(page: string, title: string): Block[] {
  const lines = page.split('\n')
  const start = lines.indexOf(`## ${title}`)
  if (start < 0) throw new Error(`the page has no heading "${title}"`)
  const end = lines.findIndex((line, at) => at > start && line.startsWith('## '))
  return blocksOf(page).filter(({ line }) => line > start && (end < 0 || line <= end))
}

/** Returns the indented commands between a heading and the next one. A command continues after a backslash. */
export function indentedUnder(page: string, title: string): string[] {
  const section = page.split(/^#{2,} /m).find((one) => one.startsWith(`${title}\n`))
  if (section === undefined) throw new Error(`the page has no heading "${title}"`)
  return [...section.replaceAll(/ *\\\n */g, ' ').matchAll(/^ {4}(.+)$/gm)].map(([, line]) => line!)
}

export interface Shown {
  command: string
  output: string
}

/** Parses a block's commands. A command starts with `$ ` and continues after a backslash. The lines after it are its output. */
export function commandsOf({ text, line }: Block): Shown[] {
  const shown: { command: string; output: string[] }[] = []
  for (const one of text.replaceAll(/ *\\\n */g, ' ').split('\n')) {
    if (one.startsWith('$ ')) shown.push({ command: one.slice(2), output: [] })
    else if (shown.length === 0) throw new Error(`line ${line}: output without a command: ${one}`)
    else shown.at(-1)!.output.push(one)
  }
  return shown.map(({ command, output }) => ({ command, output: output.join('\n') }))
}

/** Returns whether output matches the page. A line that consists of … matches any lines, and any other … matches any text within a line. */
export function isAsShown(shown: string, text: string): boolean {
  const escaped = (part: string) => part.replaceAll(/[.*+?^${}()|[\]\\]/g, '\\$&')
  const lines = shown
    .split('\n')
    .map((line) => (line.trim() === '…' ? '(?:.*\n)*?' : `${line.split('…').map(escaped).join('.*')}\n`))
  return new RegExp(`^${lines.join('')}$`).test(`${text.trim()}\n`)
}

export interface Ended {
  code: number | null
  /** The command's stdout and stderr, in the order in which they arrived. */
  text: string
}

export async function shell(command: string, directory: string, env: NodeJS.ProcessEnv): Promise<Ended> {
  const child = spawn('sh', ['-c', `${command} 2>&1`], { cwd: directory, env, stdio: ['ignore', 'pipe', 'inherit'] })
  let text = ''
  child.stdout.setEncoding('utf8').on('data', (part: string) => {
    text += part
  })
  const [code] = (await once(child, 'close')) as [number | null]
  return { code, text }
}
