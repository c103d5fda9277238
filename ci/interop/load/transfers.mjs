// Sends transfers through one node, and waits until it says that all are final. Usage: node transfers.mjs FAUCET_KEYPAIR URL
import { readFileSync } from 'node:fs';
import { Connection, Keypair, LAMPORTS_PER_SOL, SystemProgram, Transaction } from '@solana/web3.js';

const [file, url] = process.argv.slice(2);
const faucet = Keypair.fromSecretKey(Uint8Array.from(JSON.parse(readFileSync(file, 'utf8'))));
const connection = new Connection(url, 'finalized');
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const TRANSFERS = 200;

const signatures = [];
for (let count = 1; count <= TRANSFERS; count += 1) {
  const { blockhash } = await connection.getLatestBlockhash();
  const transfer = new Transaction({ feePayer: faucet.publicKey, recentBlockhash: blockhash })
    .add(SystemProgram.transfer({ fromPubkey: faucet.publicKey, toPubkey: Keypair.generate().publicKey, lamports: LAMPORTS_PER_SOL + count }));
  transfer.sign(faucet);
  signatures.push(await connection.sendRawTransaction(transfer.serialize()));
  await sleep(50);
}
const until = Date.now() + 60_000;
for (;;) {
  const { value } = await connection.getSignatureStatuses(signatures);
  const final = value.filter((status) => status?.confirmationStatus === 'finalized' && status.err === null).length;
  if (final === signatures.length) break;
  if (Date.now() > until) throw new Error(`${final} of ${signatures.length} transfers are final after 60 s`);
  await sleep(500);
}
console.log(`${signatures.length} transfers final`);
