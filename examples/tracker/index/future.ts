import { adapterOf } from 'upstart-peer'
import Tracker from './tracker.ts'

export default adapterOf(Tracker, { forwards: ['assign', 'comment', 'get', 'ownedBy', 'ids'] })
