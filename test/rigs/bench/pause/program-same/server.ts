import '../program/server.ts'
