import assert from 'node:assert/strict'
import { unreadable } from '../../../../node/base/os/system-errors.ts'

describe('messages for system errors', () => {
  const said = (code: string): string => {
    try {
      return unreadable('--root root.json', 'make one')(Object.assign(new Error(code), { code }))
    } catch (error) {
      return (error as Error).message
    }
  }

  it('the advice for an unreadable file is to make it readable, not to recreate it', () => {
    assert.match(said('ENOENT'), /no such file or directory; make one$/)
    for (const code of ['EACCES', 'EPERM'])
      assert.match(said(code), /permission denied; make it readable by the user .*$/)
  })
})
