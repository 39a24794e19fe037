package example;

/** The Dubbo interface that tax provides and billing calls. */
public interface TaxService {
    int taxOn(int cents);
}
