import java.util.concurrent.Phaser;

/** Two threads take two monitors in opposite orders. */
public class Deadlock {
    static final Object accounts = new Object();
    static final Object ledger = new Object();
    static final Phaser bothHoldOne = new Phaser(2);

    static void transfer() {
        synchronized (accounts) {
            bothHoldOne.arriveAndAwaitAdvance();
            synchronized (ledger) {
            }
        }
    }

    static void audit() {
        synchronized (ledger) {
            bothHoldOne.arriveAndAwaitAdvance();
            System.out.println("hanging");
            synchronized (accounts) {
            }
        }
    }

    public static void main(String[] arguments) {
        new Thread(Deadlock::transfer).start();
        new Thread(Deadlock::audit).start();
    }
}
