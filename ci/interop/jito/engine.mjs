// A block engine that shares no code with Tandem: its messages and services are Jito's generated ones.
// Usage: node engine.mjs PORT BUILDER. Each line on PORT + 1 is a bundle, as transactions in base64 with spaces between.
import { createPublicKey, randomBytes, verify } from 'node:crypto'
import { createRequire } from 'node:module'
import { createServer } from 'node:net'
import { createInterface } from 'node:readline'

const require = createRequire(import.meta.resolve('jito-ts'))
const grpc = require('@grpc/grpc-js')
const { PublicKey } = require('@solana/web3.js')
const { AuthServiceService, Role } = require('./gen/block-engine/auth.js')
const { BlockEngineValidatorService } = require('./gen/block-engine/block_engine.js')

const [port, builder] = [Number(process.argv[2]), process.argv[3]]
const challenge = randomBytes(9).toString('hex').slice(0, 9)
const token = { value: randomBytes(16).toString('hex'), expiresAtUtc: new Date(Date.now() + 1800_000) }
const denied = { code: grpc.status.PERMISSION_DENIED }
const hasToken = (call) => call.metadata.get('authorization')[0] === `Bearer ${token.value}`
let bundles = null

const server = new grpc.Server()
server.addService(AuthServiceService, {
  generateAuthChallenge: ({ request }, answer) => answer(request.role === Role.VALIDATOR ? null : denied, { challenge }),
  generateAuthTokens: ({ request }, answer) => {
    const identity = new PublicKey(request.clientPubkey).toBase58()
    const x = Buffer.from(request.clientPubkey).toString('base64url')
    const key = createPublicKey({ format: 'jwk', key: { kty: 'OKP', crv: 'Ed25519', x } })
    const isSigned = verify(null, Buffer.from(request.challenge), key, request.signedChallenge)
    if (!isSigned || request.challenge !== `${identity}-${challenge}`) return answer(denied)
    console.log(`login of ${identity}`)
    answer(null, { accessToken: token, refreshToken: token })
  }
})
server.addService(BlockEngineValidatorService, {
  getBlockBuilderFeeInfo: (call, answer) => answer(hasToken(call) ? null : denied, { pubkey: builder, commission: 5 }),
  subscribePackets: (call) => hasToken(call) || call.emit('error', denied),
  subscribeBundles: (call) => hasToken(call) ? (bundles = call) : call.emit('error', denied)
})

function send (line) {
  const packets = line.split(' ').map((text) => Buffer.from(text, 'base64')).map((data) => ({
    data, meta: { size: data.length, addr: '0.0.0.0', port: 0, senderStake: 0 }
  }))
  bundles?.write({ bundles: [{ uuid: randomBytes(16).toString('hex'), bundle: { header: { ts: new Date() }, packets } }] })
}

server.bindAsync(`127.0.0.1:${port}`, grpc.ServerCredentials.createInsecure(), (error) => {
  if (error) throw error
  createServer((input) => createInterface({ input }).on('line', send)).listen(port + 1, '127.0.0.1')
})
