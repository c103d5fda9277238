// Keeps a cluster busy until it is told to end: mixed.mjs KEYS URL... Prints what it sent.
import { Connection, Keypair, LAMPORTS_PER_SOL, SystemProgram, Transaction } from '@solana/web3.js';
import { keypair, load } from './load.mjs';

const [keys, ...urls] = process.argv.slice(2);
const faucet = keypair(`${keys}/faucet.json`);
const connections = urls.map((url) => new Connection(url, 'processed'));
const counts = { transfers: 0, rounds: 0 };
process.on('SIGTERM', () => {
  console.log(`${counts.transfers} transfers and ${counts.rounds} rounds of everything else sent`);
  process.exit(0);
});

// Everything a cluster's history can have, in turn over each node.
async function everything() {
  for (;;) {
    await load(urls[counts.rounds % urls.length], keys, () => {});
    counts.rounds += 1;
  }
}

// Twenty transfers a second, without asking what became of them.
async function transfers() {
  for (;;) {
    const connection = connections[counts.transfers % connections.length];
    const { blockhash } = await connection.getLatestBlockhash();
    for (let index = 0; index < 10; index += 1) {
      const transfer = SystemProgram.transfer({ fromPubkey: faucet.publicKey, toPubkey: Keypair.generate().publicKey, lamports: LAMPORTS_PER_SOL / 100 + index });
      const transaction = new Transaction({ feePayer: faucet.publicKey, recentBlockhash: blockhash }).add(transfer);
      transaction.sign(faucet);
      await connection.sendRawTransaction(transaction.serialize(), { skipPreflight: true });
      counts.transfers += 1;
    }
    await new Promise((resolve) => setTimeout(resolve, 500));
  }
}

await Promise.all([everything(), transfers()]);
