export * from '../../node/authoring/testing/index.ts'
