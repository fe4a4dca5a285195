import { defineUpgrade } from 'upstart-peer'
import { server } from '../recipe.ts'

export default defineUpgrade({
  version: 2,
  description: 'etcd 3.4',
  // Once every member runs 3.4, etcd raises the version of the cluster, and 3.3 refuses to start.
  classes: { Etcd: { server, undo: 'while-mixed' } }
})
