// The Dubbo interface. Dubbo does not map a nested interface to its application, and would discover it only by its own name.
package witness;

public interface Greeter {
    String release();
}
