export * from '../../node/library/program/http.ts'
