import assert from 'node:assert/strict'
import { splitAtCommands } from '../../../node/http/page/command-parts.ts'

describe('the commands that the dashboard finds in a fix', () => {
  const commandsIn = (clause: string) => splitAtCommands(clause).filter((_, at) => at % 2 === 1)

  it('end at their closing quotes', () => {
    const clause = 'see "upstart findings PEER". Then run "upstart undo". If it is intended: upstart accept 3'
    assert.deepEqual(commandsIn(clause), ['upstart findings PEER', 'upstart undo', 'upstart accept 3'])
    assert.equal(splitAtCommands(clause).join(''), clause)
  })

  it('keep their quoted arguments', () => {
    const clause = 'upstart pause --note "night", then upstart resume'
    assert.deepEqual(commandsIn(clause), ['upstart pause --note "night"', 'upstart resume'])
  })
})
