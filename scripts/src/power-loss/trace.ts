/** The changes that a recorded program made to a directory, from the lines of `strace -f -y -xx`. */
import { resolve } from 'node:path'

/** One change of the file system below the watched directory, or a promise that earlier ones are durable. */
export type Step =
  /** `fresh`: the file was made, or emptied, by being opened. */
  | { what: 'open'; path: string; fresh: boolean; append: boolean }
  /** `at` undefined: where the last one ended. */
  | { what: 'write'; path: string; at: number | undefined; bytes: Buffer }
  | { what: 'truncate'; path: string; length: number }
  | { what: 'copy'; from: string; path: string; length: number }
  | { what: 'link'; from: string; path: string }
  | { what: 'rename'; from: string; path: string }
  | { what: 'unlink' | 'mkdir' | 'rmdir'; path: string }
  /** Of a file: its contents; of a directory: the names in it. */
  | { what: 'sync'; path: string }
  /** Of the whole file system that has the path. */
  | { what: 'sync all'; path: string }
  /** The program acknowledged all that it was asked for so far. */
  | { what: 'acknowledge'; text: string }

const SYSTEM_CALLS =
  'openat,write,pwrite64,writev,pwritev,fsync,fdatasync,syncfs,rename,renameat,renameat2,unlink,unlinkat,rmdir,ftruncate,mkdir,mkdirat,link,linkat,copy_file_range,sendfile,ioctl'

/** `strace` and its options; the program's own command line follows. */
export const recorder = (trace: string): string[] => [
  ...['strace', '-f', '-y', '-xx', '-qq', '-s', '2000000', '-e', `trace=${SYSTEM_CALLS}`, '-e', 'signal=none'],
  ...['-o', trace]
]

const text = (hex: string): string => bytes(hex).toString()
const bytes = (hex = ''): Buffer => Buffer.from(hex.replaceAll('\\x', ''), 'hex')
const strings = (line: string): string[] => [...line.matchAll(/"((?:\\x[0-9a-f]{2})*)"/g)].map(([, hex]) => hex!)
/** Paths of descriptors: `21<\x2f…>`. */
const described = (line: string): string[] =>
  [...line.matchAll(/\d+<((?:\\x[0-9a-f]{2})+)>/g)].map(([, hex]) => text(hex!))

/** strace prints a call in two parts where another thread made one meanwhile. */
function whole(lines: string): [thread: string, call: string][] {
  const begun = new Map<string, string>()
  const calls: [string, string][] = []
  for (const line of lines.split('\n')) {
    const [, thread, rest] = /^(\d+)\s+(.*)$/.exec(line) ?? []
    if (thread === undefined || rest === undefined) continue
    if (rest.endsWith('<unfinished ...>')) begun.set(thread, rest.slice(0, -'<unfinished ...>'.length))
    else if (rest.startsWith('<... '))
      calls.push([thread, (begun.get(thread) ?? '') + rest.replace(/^<\.\.\. \w+ resumed>/, '')])
    else calls.push([thread, rest])
  }
  return calls
}

/** @param acknowledgements path of the file to which the program writes what it acknowledges */
export function stepsIn(lines: string, directory: string, acknowledgements: string): Step[] {
  const steps: Step[] = []
  const within = (path: string | undefined): path is string =>
    path !== undefined && (path === directory || path.startsWith(`${directory}/`))
  /** Thread and descriptor → what it opened last under that number. */
  const opened = new Map<string, string>()
  for (const [thread, call] of whole(lines)) {
    const [, name, rest, result, path] = /^(\w+)\((.*?)\s*\)\s+=\s+(-?\d+)(?:<([^>]*)>)?/.exec(call) ?? []
    if (name === undefined || rest === undefined || Number(result) < 0) continue
    // The copier reaches files through directories that it holds open.
    const placeOf = (hex: string): string =>
      resolve(
        text(hex).replace(/^\/proc\/self\/fd\/(\d+)/, (link, number) => opened.get(`${thread} ${number}`) ?? link)
      )
    const step = stepOf(name, rest, Number(result), placeOf)
    if (name === 'openat' && path !== undefined) opened.set(`${thread} ${result}`, text(path))
    if (step?.what === 'write' && step.path === acknowledgements)
      steps.push({ what: 'acknowledge', text: step.bytes.toString() })
    else if (step !== undefined && 'path' in step && within(step.path)) steps.push(step)
  }
  return steps
}

function stepOf(name: string, rest: string, result: number, placeOf: (hex: string) => string): Step | undefined {
  const [from, to] = name.includes('write') ? [] : strings(rest).map(placeOf)
  const [file, other] = described(rest)
  switch (name) {
    case 'openat':
      if (!rest.includes('O_CREAT')) return undefined
      return { what: 'open', path: from!, fresh: rest.includes('O_TRUNC'), append: rest.includes('O_APPEND') }
    case 'pwrite64':
      return { what: 'write', path: file!, at: Number(/, (\d+)$/.exec(rest)![1]), bytes: bytes(strings(rest)[0]) }
    case 'write':
      return { what: 'write', path: file!, at: undefined, bytes: bytes(strings(rest)[0]).subarray(0, result) }
    case 'writev':
    case 'pwritev': {
      const joined = Buffer.concat(strings(rest).map((one) => bytes(one))).subarray(0, result)
      return {
        what: 'write',
        path: file!,
        at: name === 'writev' ? undefined : Number(/, (\d+)$/.exec(rest)![1]),
        bytes: joined
      }
    }
    case 'ftruncate':
      return { what: 'truncate', path: file!, length: Number(/, (\d+)$/.exec(rest)![1]) }
    case 'fsync':
    case 'fdatasync':
      return { what: 'sync', path: file! }
    case 'syncfs':
      return { what: 'sync all', path: file! }
    case 'copy_file_range':
      return { what: 'copy', from: file!, path: other!, length: result }
    case 'sendfile':
      return { what: 'copy', from: other!, path: file!, length: result }
    case 'link':
    case 'linkat':
      return { what: 'link', from: from!, path: to! }
    case 'rename':
    case 'renameat':
    case 'renameat2':
      return { what: 'rename', from: from!, path: to! }
    case 'unlink':
      return { what: 'unlink', path: from! }
    case 'unlinkat':
      return { what: rest.includes('AT_REMOVEDIR') ? 'rmdir' : 'unlink', path: from! }
    case 'rmdir':
    case 'mkdir':
      return { what: name, path: from! }
    case 'mkdirat':
      return { what: 'mkdir', path: from! }
    default:
      if (name === 'ioctl' && rest.includes('FICLONE'))
        return { what: 'copy', from: other!, path: file!, length: Number.POSITIVE_INFINITY }
      return undefined
  }
}
