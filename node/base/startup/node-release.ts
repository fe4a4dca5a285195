/**
 * Refuses an old Node.js when it is imported. Node.js parses all static imports before it runs any of them, so an entry point that
 * imports this module has to load the modules with newer syntax dynamically. `node/bin/start.js` does the same for the executables.
 */
import { Refusal } from '../../../src/errors.ts'

if (Number.parseInt(process.versions.node, 10) < 26)
  throw new Refusal('Usage', `upstart-peer needs Node.js 26 or newer, but this is ${process.versions.node}`, {
    fix: 'run the program with a newer Node.js'
  })
