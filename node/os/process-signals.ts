/** Tells what a signal would do to a process, and sends it. Linux only. */
import { constants } from 'node:os'
import { basename } from 'node:path'
import { unlessCode } from '../../src/error-codes.ts'
import { readProcessFile, signal } from './processes.ts'

const SHELL = /^-?(a|ba|da|k|mk|z)?sh$/

/** The kernel names a process after its script, but the first argument is the interpreter. */
export const isShell = (pid: number): boolean =>
  SHELL.test(basename(readProcessFile(pid, 'cmdline').split('\0', 1)[0]!))

function isInMask(pid: number, field: string, name: NodeJS.Signals): boolean {
  const [, mask = '0'] = new RegExp(`^${field}:\\s+([\\da-f]+)`, 'm').exec(readProcessFile(pid, 'status')) ?? []
  return ((BigInt(`0x${mask}`) >> BigInt(constants.signals[name] - 1)) & 1n) === 1n
}

export const ignores = (pid: number, name: NodeJS.Signals): boolean => isInMask(pid, 'SigIgn', name)
export const catches = (pid: number, name: NodeJS.Signals): boolean => isInMask(pid, 'SigCgt', name)
export const isPending = (pid: number, name: NodeJS.Signals): boolean => isInMask(pid, 'ShdPnd', name)

/** A process of another user cannot be signalled. The daemon reports such a process when the hosted process exits. */
export const signalIfPermitted = (pid: number, name: NodeJS.Signals): void =>
  unlessCode(() => signal(pid, name), undefined, 'EPERM')
