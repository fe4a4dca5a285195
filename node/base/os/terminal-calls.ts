/** Creates pseudo-terminals and pipes. Node has a binding for neither. */
import { closeSync, constants, openSync } from 'node:fs'
import { loadCLibrary } from './c-library.ts'

export interface PseudoTerminal {
  /** The descriptor of the side that a terminal emulator holds. Its reads and writes block. */
  master: number
  /** The path of the side that a program gets. */
  path: string
  resize(rows: number, columns: number): void
}

export interface TerminalCalls {
  openTerminal(): PseudoTerminal
  /** Returns undefined on systems other than Linux, where a socket pair works as well. */
  openPipe(): { reader: number; writer: number } | undefined
}

const isLinux = process.platform === 'linux'
/** The `ioctl` request that sets the size of a terminal. */
const TIOCSWINSZ = isLinux ? 0x5414 : 0x80087467
const O_CLOEXEC = 0o2000000

/** Returns undefined if koffi is not installed, or has no build for this system. */
export function loadTerminalCalls(): TerminalCalls | undefined {
  const call = loadCLibrary()
  if (call === undefined) return undefined
  return {
    openTerminal() {
      const master = openSync('/dev/ptmx', constants.O_RDWR | constants.O_NOCTTY)
      const resize = (rows: number, columns: number): void =>
        void call(
          'int ioctl(int, unsigned long, ...)',
          master,
          TIOCSWINSZ,
          'void *',
          Uint16Array.of(rows, columns, 0, 0)
        )
      try {
        call('int grantpt(int)', master)
        call('int unlockpt(int)', master)
        return { master, path: call('const char *ptsname(int)', master) as string, resize }
      } catch (error) {
        closeSync(master)
        throw error
      }
    },
    openPipe() {
      if (!isLinux) return undefined
      const ends = new Int32Array(2)
      call('int pipe2(void *, int)', ends, O_CLOEXEC)
      return { reader: ends[0]!, writer: ends[1]! }
    }
  }
}
