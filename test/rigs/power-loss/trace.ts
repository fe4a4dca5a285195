/** Parses the output of `strace -f -y -xx` into the changes that a program made to a directory. */
import { resolve } from 'node:path'

/** One change under the watched directory, or a sync or acknowledgement of earlier changes. */
export type Step =
  /** `fresh` means that the file was opened with O_TRUNC. */
  | { what: 'open'; path: string; fresh: boolean; append: boolean }
  /** If `at` is undefined, the write starts where the previous write ended. */
  | { what: 'write'; path: string; at: number | undefined; bytes: Buffer }
  | { what: 'truncate'; path: string; length: number }
  | { what: 'copy'; from: string; path: string; length: number }
  | { what: 'link'; from: string; path: string }
  | { what: 'rename'; from: string; path: string }
  | { what: 'unlink' | 'mkdir' | 'rmdir'; path: string }
  /** Syncs the contents of a file, or the entries of a directory. */
  | { what: 'sync'; path: string }
  /** Syncs the whole file system that contains the path. */
  | { what: 'sync all'; path: string }
  /** The program has acknowledged all requests so far. */
  | { what: 'acknowledge'; text: string }

const SYSTEM_CALLS =
  'openat,write,pwrite64,writev,pwritev,fsync,fdatasync,syncfs,rename,renameat,renameat2,unlink,unlinkat,rmdir,ftruncate,mkdir,mkdirat,link,linkat,copy_file_range,sendfile,ioctl'

/** Returns the `strace` command and its options. The caller appends the command line of the program. */
export const recorder = (trace: string): string[] => [
  ...['strace', '-f', '-y', '-xx', '-qq', '-s', '2000000', '-e', `trace=${SYSTEM_CALLS}`, '-e', 'signal=none'],
  ...['-o', trace]
]

const text = (hex: string): string => bytes(hex).toString()
const bytes = (hex = ''): Buffer => Buffer.from(hex.replaceAll('\\x', ''), 'hex')
const strings = (line: string): string[] => [...line.matchAll(/"((?:\\x[0-9a-f]{2})*)"/g)].map(([, hex]) => hex!)
/** Extracts the paths of file descriptors, which strace prints as `21<\x2f…>`. */
const described = (line: string): string[] =>
  [...line.matchAll(/\d+<((?:\\x[0-9a-f]{2})+)>/g)].map(([, hex]) => text(hex!))

/** Rejoins the calls that strace printed in two parts because another thread made a call in between. */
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

/** @param acknowledgements the path of the file to which the program writes its acknowledgements */
export function stepsIn(lines: string, directory: string, acknowledgements: string): Step[] {
  const steps: Step[] = []
  const within = (path: string | undefined): path is string =>
    path !== undefined && (path === directory || path.startsWith(`${directory}/`))
  /** Maps a thread and a descriptor number to the path that the thread last opened with that number. */
  const opened = new Map<string, string>()
  for (const [thread, call] of whole(lines)) {
    const [, name, rest, result, path] = /^(\w+)\((.*?)\s*\)\s+=\s+(-?\d+)(?:<([^>]*)>)?/.exec(call) ?? []
    if (name === undefined || rest === undefined || Number(result) < 0) continue
    // The file copier accesses files through /proc/self/fd links to directories that it holds open.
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
